package dev.triumvir.quarkus.internal;

import dev.triumvir.xa.internal.support.Proxies;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import java.util.regex.Pattern;

/** Refuses work in a transaction: at a source of connections, and at its connections, statements and sessions. */
public final class Guard implements InvocationHandler {
    private static final Pattern WORKERS = Pattern.compile("java\\.sql\\.(Connection|\\w*Statement)"
            + "|jakarta\\.jms\\.\\w*(Connection|Session|Context|Producer|Consumer"
            + "|Sender|Receiver|Publisher|Subscriber)");
    private static final List<String> HARMLESS = List.of("close", "isClosed", "toString", "hashCode");

    private final String name;
    private final Object target;
    private final boolean isSource;

    private Guard(String name, Object target, boolean isSource) {
        this.name = name;
        this.target = target;
        this.isSource = isSource;
    }

    public static <T> T around(Class<T> type, T source) {
        return new Guard("The non-XA " + source.getClass().getName(), source, true).proxy(type);
    }

    static boolean guards(Object bean) {
        return Proxy.isProxyClass(bean.getClass()) && Proxy.getInvocationHandler(bean) instanceof Guard;
    }

    private <T> T proxy(Class<T> type) {
        return type.cast(Proxy.newProxyInstance(type.getClassLoader(), new Class<?>[] {type}, this));
    }

    @Override
    @SuppressWarnings("ReferenceEquality") // A proxy equals only itself.
    public Object invoke(Object self, Method method, Object[] arguments) throws Throwable {
        if (method.getName().equals("equals")) {
            return self == arguments[0];
        }
        Class<?> type = method.getReturnType();
        if (isSource && type == Connection.class) {
            return connect(method, arguments);
        }
        boolean returnsWorker = WORKERS.matcher(type.getName()).matches();
        if (isSource ? returnsWorker : !HARMLESS.contains(method.getName())) {
            refuseInTransaction(method);
        }
        Object result = Proxies.forward(target, method, arguments);
        return returnsWorker && result != null ? new Guard(name, result, false).proxy(type) : result;
    }

    /** A source may route to XA data sources, whose connections participate. */
    private Object connect(Method method, Object[] arguments) throws Throwable {
        Connection connection = (Connection) Proxies.forward(target, method, arguments);
        if (Participation.isWrapped(connection)) {
            return connection;
        }
        try {
            Narayana.refuseInTransaction(name);
        } catch (SQLException e) {
            connection.close();
            throw e;
        }
        return new Guard(name, connection, false).proxy(Connection.class);
    }

    private void refuseInTransaction(Method method) throws SQLException {
        try {
            Narayana.refuseInTransaction(name);
        } catch (SQLException e) {
            if (List.of(method.getExceptionTypes()).contains(SQLException.class)) {
                throw e;
            }
            throw new IllegalStateException(e.getMessage(), e);
        }
    }
}
