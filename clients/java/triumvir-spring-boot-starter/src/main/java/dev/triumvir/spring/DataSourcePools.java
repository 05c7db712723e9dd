package dev.triumvir.spring;

import dev.triumvir.xa.Triumvir;
import io.agroal.api.AgroalDataSource;
import io.agroal.api.AgroalDataSourceListener;
import io.agroal.api.configuration.supplier.AgroalDataSourceConfigurationSupplier;
import io.agroal.narayana.NarayanaTransactionIntegration;
import io.agroal.pool.wrapper.ConnectionWrapper;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import javax.sql.DataSource;
import javax.sql.XADataSource;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.boot.jdbc.XADataSourceWrapper;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;

/** Puts Triumvir's wrapper around a driver's data source, and an Agroal pool around that. */
final class DataSourcePools implements XADataSourceWrapper {
    private static final Log LOG = LogFactory.getLog(DataSourcePools.class);
    static final Duration PING_AFTER = Duration.ofMillis(500);
    private static final String CONNECTION_EXCEPTION = "08";
    private static final int PING_SECONDS = 5;
    private static final Duration CLOSE_IDLE_AFTER = Duration.ofMinutes(10);

    private final Triumvir triumvir;
    private final TriumvirProperties.Pool settings;
    private final Set<Object> known = ConcurrentHashMap.newKeySet();

    DataSourcePools(Triumvir triumvir, TriumvirProperties.Pool settings) {
        this.triumvir = triumvir;
        this.settings = settings;
    }

    @Override
    public DataSource wrapDataSource(XADataSource source) throws SQLException {
        return pool(ResourceNames.current("db"), source, null);
    }

    AgroalDataSource pool(String name, XADataSource source, Integer maxSize) throws SQLException {
        AgroalDataSourceConfigurationSupplier configuration = new AgroalDataSourceConfigurationSupplier();
        configuration
                .metricsEnabled(true)
                .connectionPoolConfiguration()
                .maxSize(maxSize == null ? settings.maxSize() : maxSize)
                .minSize(settings.minSize())
                .initialSize(settings.minSize())
                .acquisitionTimeout(settings.acquisitionTimeout())
                .maxLifetime(settings.maxLifetime())
                .reapTimeout(CLOSE_IDLE_AFTER)
                .validateOnBorrow(true)
                .connectionValidator(DataSourcePools::isUsable)
                .exceptionSorter(error -> String.valueOf(error.getSQLState()).startsWith(CONNECTION_EXCEPTION))
                .recoveryEnable(false)
                .transactionIntegration(
                        new NarayanaTransactionIntegration(Narayana.manager(), Narayana.registry(), name));
        AgroalDataSource pool = AgroalBridge.pool(triumvir.wrap(name, source), configuration, new Warnings(name));
        known.add(pool);
        // The driver's object can be a bean, too.
        known.add(source);
        return pool;
    }

    /** Whether all connections of this data source come from our pools. */
    boolean enlists(DataSource source) throws SQLException {
        if (source instanceof AbstractRoutingDataSource router) {
            for (DataSource target : router.getResolvedDataSources().values()) {
                if (!enlists(target)) {
                    return false;
                }
            }
            return router.getResolvedDefaultDataSource() == null || enlists(router.getResolvedDefaultDataSource());
        }
        return known.contains(source)
                || (source.isWrapperFor(AgroalDataSource.class)
                        && known.contains(source.unwrap(AgroalDataSource.class)));
    }

    /** Triumvir closes a connection after a failure, unseen by the pool. The server can have closed an idle one. */
    private static boolean isUsable(Connection connection) {
        try {
            boolean wasIdle = ((ConnectionWrapper) connection).getHandler().isIdle(PING_AFTER);
            return !connection.isClosed() && (!wasIdle || connection.isValid(PING_SECONDS));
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
    }
}
