package dev.triumvir.spring.internal.pools;

import dev.triumvir.xa.internal.jdbc.LockTimeout;
import dev.triumvir.xa.internal.support.Proxies;
import io.agroal.api.AgroalDataSource;
import io.agroal.api.AgroalDataSourceListener;
import io.agroal.api.configuration.AgroalDataSourceConfiguration;
import io.agroal.api.configuration.supplier.AgroalDataSourceConfigurationSupplier;
import java.io.PrintWriter;
import java.lang.reflect.InvocationHandler;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.SQLFeatureNotSupportedException;
import java.util.logging.Logger;
import javax.sql.XAConnection;
import javax.sql.XADataSource;

/** Gives Agroal an existing data source. Agroal takes only a class, which it instantiates while the pool is built. */
public final class AgroalBridge {
    private static final ThreadLocal<XADataSource> NEXT = new ThreadLocal<>();

    private AgroalBridge() {}

    static AgroalDataSource pool(
            XADataSource source, AgroalDataSourceConfigurationSupplier configuration, AgroalDataSourceListener listener)
            throws SQLException {
        configuration
                .connectionPoolConfiguration()
                .connectionFactoryConfiguration()
                .connectionProviderClass(Next.class);
        NEXT.set(source);
        try {
            return AgroalDataSource.from(withDeadlines(configuration.get()), listener);
        } finally {
            NEXT.remove();
        }
    }

    /** Agroal reads its acquisition timeout for each wait, in the thread that waits. */
    private static AgroalDataSourceConfiguration withDeadlines(AgroalDataSourceConfiguration all) {
        var settings = all.connectionPoolConfiguration();
        Object pool = Proxies.like(settings, (self, method, arguments) -> method.getName().equals("acquisitionTimeout")
                ? Deadlocks.shorten(settings.acquisitionTimeout())
                : Proxies.forward(settings, method, arguments));
        InvocationHandler handler = (self, method, arguments) ->
                method.getName().equals("connectionPoolConfiguration") ? pool : Proxies.forward(all, method, arguments);
        return (AgroalDataSourceConfiguration) Proxies.like(all, handler);
    }

    /** Whether a connection comes from one of these pools. Proxies around it pass the question on. */
    public static boolean hasLent(Connection connection) throws SQLException {
        return connection.isWrapperFor(Next.class);
    }

    private static XAConnection marked(XAConnection xa) throws SQLException {
        var lockTimeout = new LockTimeout(xa);
        InvocationHandler handler = (self, method, arguments) -> {
            Object result = Proxies.forward(xa, method, arguments);
            return result instanceof Connection connection ? marked(connection, lockTimeout) : result;
        };
        return (XAConnection) Proxies.of(xa, handler, XAConnection.class);
    }

    private static Connection marked(Connection connection, LockTimeout lockTimeout) {
        var schema = new SchemaReset(connection);
        InvocationHandler handler = (self, method, arguments) -> {
            String name = method.getName();
            if (name.equals("isWrapperFor") && arguments[0] == Next.class) {
                return true;
            }
            if (name.equals("unwrap") && arguments[0] == SchemaReset.class) {
                return schema;
            }
            if (name.equals("unwrap") && arguments[0] == LockTimeout.class) {
                return lockTimeout;
            }
            if (name.equals("setSchema") || name.equals("setCatalog")) {
                schema.beforeChange();
            }
            return Proxies.forward(connection, method, arguments);
        };
        return (Connection) Proxies.of(connection, handler, Connection.class);
    }

    /** Public for Agroal's reflection. It ignores setters, so that Agroal's defaults do not replace the user's. */
    public static final class Next implements XADataSource {
        private final XADataSource source = NEXT.get();

        @Override
        public XAConnection getXAConnection() throws SQLException {
            return marked(source.getXAConnection());
        }

        @Override
        public XAConnection getXAConnection(String user, String password) throws SQLException {
            return source.getXAConnection(user, password);
        }

        @Override
        public PrintWriter getLogWriter() throws SQLException {
            return source.getLogWriter();
        }

        @Override
        public void setLogWriter(PrintWriter writer) {}

        @Override
        public int getLoginTimeout() throws SQLException {
            return source.getLoginTimeout();
        }

        @Override
        public void setLoginTimeout(int seconds) {}

        @Override
        public Logger getParentLogger() throws SQLFeatureNotSupportedException {
            return source.getParentLogger();
        }
    }
}
