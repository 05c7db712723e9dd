package dev.triumvir.xa.internal.jdbc;

import dev.triumvir.xa.internal.support.Proxies;
import java.lang.reflect.Field;
import java.lang.reflect.Method;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.LinkedHashSet;
import java.util.List;

/**
 * Shows all SQL of one connection of pgJDBC to a watcher, whichever of the driver's objects sends it.
 *
 * <p>PostgreSQL cannot refuse a ROLLBACK, and the driver has no hook. But all its objects send through one
 * {@code QueryExecutor}. So this class replaces that, in a private field of the connection.
 */
final class PostgresTap {
    /** Sees each call that sends SQL. */
    interface Watcher {
        void sending(List<String> texts) throws SQLException;

        void sent(List<String> texts) throws SQLException;
    }

    private PostgresTap() {}

    /** Throws if the driver or the JVM does not allow it. */
    static void install(Connection handle, Watcher watcher) throws ReflectiveOperationException, SQLException {
        ClassLoader loader = handle.getClass().getClassLoader();
        Class<?> type = Class.forName("org.postgresql.jdbc.PgConnection", false, loader);
        Method text = Class.forName("org.postgresql.core.Query", false, loader).getMethod("getNativeSql");
        Field field = type.getDeclaredField("queryExecutor");
        field.setAccessible(true);
        Object connection = handle.unwrap(type);
        field.set(connection, around(field.get(connection), text, watcher));
    }

    private static Object around(Object executor, Method text, Watcher watcher) {
        return Proxies.like(executor, (self, method, arguments) -> {
            if (!method.getName().equals("execute") && !method.getName().equals("startCopy")) {
                return Proxies.forward(executor, method, arguments);
            }
            List<?> queries = arguments[0] instanceof Object[] batch ? List.of(batch) : List.of(arguments[0]);
            List<String> texts = new ArrayList<>();
            for (Object query : new LinkedHashSet<>(queries)) {
                texts.add(query instanceof String sql ? sql : (String) text.invoke(query));
            }
            watcher.sending(texts);
            Object result = Proxies.forward(executor, method, arguments);
            watcher.sent(texts);
            return result;
        });
    }
}
