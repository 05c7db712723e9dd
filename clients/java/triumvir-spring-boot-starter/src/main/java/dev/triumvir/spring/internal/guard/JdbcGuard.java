package dev.triumvir.spring.internal.guard;

import dev.triumvir.spring.internal.pools.AgroalBridge;
import dev.triumvir.xa.internal.support.Proxies;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Method;
import java.sql.Connection;
import java.sql.ConnectionBuilder;
import java.sql.DatabaseMetaData;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.Set;
import java.util.function.BooleanSupplier;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.jdbc.datasource.ConnectionProxy;
import org.springframework.jdbc.datasource.SmartDataSource;

/**
 * Guards one connection without XA. It is read-only from the execution of a statement inside a transaction until that
 * statement is closed. So it does not matter when the connection was taken, or who has begun the transaction.
 */
public final class JdbcGuard {
    private static final Log LOG = LogFactory.getLog(JdbcGuard.class);
    private static final String READ_ONLY_TRANSACTION = "25006";

    private final Connection connection;
    private final Object source;
    private final BooleanSupplier isOutsider;
    private final Object guarded;
    /** The open statements that have run inside a transaction. */
    private final Set<Object> readers = Holdings.identitySet();

    private Boolean isNeeded;
    /** Null while the connection can write. */
    private ReadOnlyConnection readOnly;
    /** What the application has set. It counts while the connection is read-only. */
    private boolean autoCommit;
    /** Whether the application has got the driver's own objects inside a transaction. No guard sees their use. */
    private boolean isExposed;

    private JdbcGuard(Connection connection, Object source, BooleanSupplier isOutsider) {
        this.connection = connection;
        this.source = source;
        this.isOutsider = isOutsider;
        guarded = GuardProxies.guard(connection, new Part(connection, null, null));
    }

    /** Guards a connection or a builder from {@code source}. Any other object is returned as it is. */
    public static Object of(Object object, Object source, BooleanSupplier isOutsider) {
        if (object instanceof Guard.Mark) {
            return object;
        }
        if (object instanceof ConnectionProxy lazy) {
            return new JdbcGuard(lazy, source, isOutsider).guarded;
        }
        if (object instanceof Connection connection) {
            boolean isOutside = !isSafe(connection) && isOutsider.getAsBoolean();
            return isOutside ? new JdbcGuard(connection, source, () -> true).guarded : object;
        }
        if (object instanceof ConnectionBuilder) {
            return GuardProxies.guard(
                    object, (self, method, all) -> of(Proxies.forward(object, method, all), source, isOutsider));
        }
        return object;
    }

    /** The connection in a guard, as it was before. Any other object is returned as it is. */
    static Object release(Object object) throws SQLException {
        return object instanceof Connection && GuardProxies.handlerOf(object) instanceof Part part
                ? part.release()
                : object;
    }

    /** Spring's proxies are not asked, because that would make a lazy one choose its data source. */
    static boolean isKnownToBeSafe(Connection connection) {
        return !(connection instanceof ConnectionProxy) && isSafe(connection);
    }

    private static boolean isSafe(Connection connection) {
        try {
            return AgroalBridge.hasLent(connection) || connection.isWrapperFor(Guard.Mark.class);
        } catch (SQLException | RuntimeException e) {
            return false;
        }
    }

    private boolean mustNotWrite() {
        if (!Guard.isInTransaction()) {
            return false;
        }
        if (isNeeded == null) {
            isNeeded = !isSafe(connection) && isOutsider.getAsBoolean();
        }
        return isNeeded;
    }

    /** Returns whether the server refuses writes. */
    private boolean forbidWrites() throws SQLException {
        if (readOnly == null) {
            autoCommit = connection.getAutoCommit();
            readOnly = ReadOnlyConnection.make(connection);
        }
        return readOnly.isEnforced();
    }

    private void allowWrites() throws SQLException {
        ReadOnlyConnection last = readOnly;
        readOnly = null;
        readers.clear();
        isExposed = false;
        if (last != null && !connection.isClosed()) {
            last.restore().run();
        }
    }

    private void forget(Object statement) throws SQLException {
        if (readers.remove(statement) && readers.isEmpty() && !isExposed && !readOnly.endsLocalTransaction()) {
            allowWrites();
        }
    }

    private Object wrap(Object result, Object statement, String sql) {
        if (result instanceof Connection) {
            return guarded;
        }
        boolean leadsToConnection =
                result instanceof Statement || result instanceof ResultSet || result instanceof DatabaseMetaData;
        return leadsToConnection ? GuardProxies.guard(result, new Part(result, statement, sql)) : result;
    }

    /** The connection, or an object from it. */
    private final class Part implements InvocationHandler {
        private final Object target;
        /** The guarded statement of a result. */
        private final Object statement;
        /** The text of a prepared statement. */
        private final String prepared;

        Part(Object target, Object statement, String prepared) {
            this.target = target;
            this.statement = statement;
            this.prepared = prepared;
        }

        @Override
        @SuppressWarnings("ReferenceEquality") // A driver's equals cannot tell whether the target is the connection.
        public Object invoke(Object self, Method method, Object[] arguments) throws Throwable {
            String name = method.getName();
            if (name.equals("isWrapperFor") || name.equals("unwrap")) {
                if (((Class<?>) arguments[0]).isInstance(self)) {
                    return name.equals("unwrap") ? self : true;
                }
                if (name.equals("unwrap") && !(target instanceof ResultSet) && !expose()) {
                    throw Guard.refusal(source);
                }
                return Proxies.forward(target, method, arguments);
            }
            String text = arguments != null && arguments[0] instanceof String first ? first : null;
            if (target == connection) {
                return wrap(onConnection(method, arguments), null, text);
            }
            if (target instanceof Statement) {
                return wrap(onStatement(method, arguments, text == null ? prepared : text), self, null);
            }
            if (name.equals("getStatement") && statement != null) {
                return statement;
            }
            if (name.equals("insertRow") || name.equals("updateRow") || name.equals("deleteRow")) {
                if (mustNotWrite()) {
                    throw Guard.refusal(source);
                }
                allowWrites();
            }
            return wrap(Proxies.forward(target, method, arguments), null, null);
        }

        private Object onConnection(Method method, Object[] arguments) throws Throwable {
            return switch (method.getName()) {
                case "getAutoCommit" -> readOnly == null ? connection.getAutoCommit() : autoCommit;
                case "close" -> {
                    close();
                    yield null;
                }
                case "commit", "rollback", "setSavepoint", "releaseSavepoint", "setAutoCommit", "setReadOnly",
                        "setTransactionIsolation" -> {
                    boolean wasExposed = isExposed;
                    allowWrites();
                    Object result = Proxies.forward(connection, method, arguments);
                    if (wasExposed) {
                        expose();
                    }
                    yield result;
                }
                default -> {
                    if (!method.getDeclaringClass().getName().startsWith("java.")) {
                        expose();
                    }
                    yield Proxies.forward(connection, method, arguments);
                }
            };
        }

        private Object onStatement(Method method, Object[] arguments, String sql) throws Throwable {
            if (method.getName().startsWith("execute")) {
                if (mustNotWrite()) {
                    return read(method, arguments, sql);
                }
                allowWrites();
            }
            Object result = Proxies.forward(target, method, arguments);
            if (method.getName().equals("close")) {
                forget(target);
            }
            return result;
        }

        private Object read(Method method, Object[] arguments, String sql) throws Throwable {
            forget(target);
            boolean isEnforced = forbidWrites();
            readers.add(target);
            if (!isEnforced && (sql == null || method.getName().endsWith("Batch") || !Queries.onlyReads(sql))) {
                throw Guard.refusal(source);
            }
            try {
                return Proxies.forward(target, method, arguments);
            } catch (SQLException e) {
                if (READ_ONLY_TRANSACTION.equals(e.getSQLState())) {
                    e.addSuppressed(Guard.refusal(source));
                }
                recover(e);
                throw e;
            }
        }

        /** In PostgreSQL, a failed statement would fail all further ones. */
        private void recover(SQLException failure) {
            boolean wasExposed = isExposed;
            try {
                allowWrites();
                if (wasExposed) {
                    expose();
                }
            } catch (SQLException e) {
                failure.addSuppressed(e);
            }
        }

        /** Prepares for calls that no guard sees. Returns false if they could write inside a transaction. */
        private boolean expose() throws SQLException {
            if (!mustNotWrite()) {
                allowWrites();
                return true;
            }
            isExposed = forbidWrites();
            if (!isExposed && readers.isEmpty()) {
                allowWrites();
            }
            return isExposed;
        }

        private Connection release() throws SQLException {
            for (Object reader : readers) {
                ((Statement) reader).close();
            }
            allowWrites();
            return connection;
        }

        private void close() throws SQLException {
            try {
                release();
            } catch (SQLException e) {
                LOG.warn("Cannot allow writes again on a connection without XA", e);
            }
            if (!(source instanceof SmartDataSource smart) || smart.shouldClose(connection)) {
                connection.close();
            }
        }
    }
}
