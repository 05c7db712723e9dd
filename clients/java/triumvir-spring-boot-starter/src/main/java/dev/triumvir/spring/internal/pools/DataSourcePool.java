package dev.triumvir.spring.internal.pools;

import dev.triumvir.spring.TriumvirProperties;
import dev.triumvir.spring.internal.support.Narayana;
import dev.triumvir.xa.Triumvir;
import dev.triumvir.xa.internal.jdbc.LockTimeout;
import dev.triumvir.xa.internal.jdbc.Pings;
import dev.triumvir.xa.internal.jdbc.WrappedDataSource;
import dev.triumvir.xa.internal.support.Proxies;
import io.agroal.api.AgroalDataSource;
import io.agroal.api.AgroalDataSourceListener;
import io.agroal.api.configuration.supplier.AgroalDataSourceConfigurationSupplier;
import io.agroal.narayana.NarayanaTransactionIntegration;
import io.agroal.pool.wrapper.ConnectionWrapper;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Method;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.function.Predicate;
import javax.sql.DataSource;
import javax.sql.XADataSource;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;

/** Puts Triumvir's wrapper around a driver's data source, and an Agroal pool around that. */
public final class DataSourcePool implements ResourceNames.Resource {
    public static final Duration PING_AFTER = Duration.ofMillis(500);

    private static final Log LOG = LogFactory.getLog(DataSourcePool.class);
    private static final String CONNECTION_EXCEPTION = "08";
    private static final Duration PING_TIMEOUT = Duration.ofSeconds(5);
    private static final Duration CLOSE_IDLE_AFTER = Duration.ofMinutes(10);

    /** Marks what the application gets. It is public so that a proxy of any class loader can have it. */
    public interface Handle extends AgroalDataSource {}

    private final Triumvir triumvir;
    private final XADataSource source;
    private final TriumvirProperties.Pool settings;
    private final Deadlocks deadlocks;
    private final Pings pings = new Pings();
    private String name;
    private volatile AgroalDataSource agroal;

    DataSourcePool(Triumvir triumvir, XADataSource source, TriumvirProperties.Pool settings, Deadlocks deadlocks) {
        this.triumvir = triumvir;
        this.source = source;
        this.settings = settings;
        this.deadlocks = deadlocks;
    }

    /** Whether a data source only passes its calls to one of these pools. */
    public static boolean isBehind(DataSource source) throws SQLException {
        return source.isWrapperFor(Handle.class);
    }

    AgroalDataSource handle(Shutdown shutdown) {
        Runnable close = shutdown.add(this::close);
        InvocationHandler handler = (self, method, arguments) -> call(self, method, arguments, close);
        return (Handle) Proxies.create(Handle.class.getClassLoader(), this, handler, Handle.class);
    }

    @Override
    public synchronized void setName(String name) {
        this.name = name;
    }

    @Override
    public synchronized void open() {
        if (agroal != null) {
            return;
        }
        AgroalDataSourceConfigurationSupplier configuration = configuration();
        XADataSource wrapped = ((WrappedDataSource) triumvir.wrap(name, source))
                .forPool(settings.acquisitionTimeout(), Deadlocks::shorten);
        try {
            agroal = AgroalBridge.pool(wrapped, configuration, new Warnings(name));
            deadlocks.databases.add(name);
        } catch (SQLException e) {
            triumvir.remove(name);
            throw new IllegalStateException("Cannot create the pool of " + name, e);
        }
    }

    @Override
    public synchronized void withdraw() {
        if (agroal != null) {
            triumvir.remove(name);
            close();
            agroal = null;
        }
    }

    @Override
    public synchronized String toString() {
        return "the pool of " + name;
    }

    private synchronized void close() {
        if (agroal != null) {
            deadlocks.databases.remove(name);
            agroal.close();
        }
    }

    private Object call(Object self, Method method, Object[] arguments, Runnable close) throws Throwable {
        switch (method.getName()) {
            case "close" -> {
                close.run();
                return null;
            }
            case "isWrapperFor", "unwrap" -> {
                if (((Class<?>) arguments[0]).isInstance(self)) {
                    return method.getName().equals("unwrap") ? self : (Object) true;
                }
            }
            default -> {}
        }
        if (agroal == null) {
            open();
        }
        return method.getName().equals("getConnection") && arguments == null
                ? deadlocks.connect(name, agroal, settings.acquisitionTimeout())
                : Proxies.forward(agroal, method, arguments);
    }

    private AgroalDataSourceConfigurationSupplier configuration() {
        AgroalDataSourceConfigurationSupplier configuration = new AgroalDataSourceConfigurationSupplier();
        configuration
                .metricsEnabled(true)
                .connectionPoolConfiguration()
                .maxSize(settings.maxSize())
                .minSize(settings.minSize())
                .initialSize(settings.minSize())
                .acquisitionTimeout(settings.acquisitionTimeout())
                .maxLifetime(settings.maxLifetime())
                .leakTimeout(settings.leakTimeout())
                .enhancedLeakReport(!settings.leakTimeout().isZero())
                .reapTimeout(CLOSE_IDLE_AFTER)
                .validateOnBorrow(true)
                .connectionValidator(this::isUsable)
                .exceptionSorter(this::isFatal)
                .recoveryEnable(false)
                .transactionIntegration(
                        new NarayanaTransactionIntegration(Narayana.manager(), Narayana.registry(), name))
                .connectionFactoryConfiguration()
                .initialSql(settings.initSql() == null ? "" : settings.initSql());
        return configuration;
    }

    private boolean isFatal(SQLException error) {
        deadlocks.failed(error);
        return String.valueOf(error.getSQLState()).startsWith(CONNECTION_EXCEPTION);
    }

    /** Triumvir closes a connection after a failure, unseen by the pool. The server can have closed an idle one. */
    private boolean isUsable(Connection connection) {
        try {
            Predicate<Duration> isIdleFor = ((ConnectionWrapper) connection).getHandler()::isIdle;
            int pingSeconds = (int) Math.ceil(Deadlocks.shorten(PING_TIMEOUT).toNanos() / 1e9);
            boolean isUsable = !connection.isClosed()
                    && (!isIdleFor.test(PING_AFTER)
                            || pings.succeeds(isIdleFor, () -> connection.isValid(pingSeconds)))
                    && connection.unwrap(SchemaReset.class).reset();
            if (isUsable) {
                connection.unwrap(LockTimeout.class).set(deadlocks.limit());
            }
            return isUsable && !connection.isClosed();
        } catch (SQLException e) {
            return false;
        }
    }

    private record Warnings(String name) implements AgroalDataSourceListener {
        @Override
        public void onWarning(String message) {
            LOG.warn("Pool " + name + ": " + message);
        }

        /** Agroal reports these while it discards a connection that has failed. */
        @Override
        public void onWarning(Throwable error) {
            LOG.debug("Pool " + name + ": " + error);
        }

        /** This is how Agroal tells where a leaked connection was taken. */
        @Override
        public void onInfo(String message) {
            if (message.contains(" acquired at: ")) {
                onWarning(message);
            }
        }
    }
}
