package dev.triumvir.quarkus.internal;

import dev.triumvir.xa.Triumvir;
import dev.triumvir.xa.internal.jdbc.Pings;
import dev.triumvir.xa.internal.jdbc.WrappedDataSource;
import io.agroal.api.configuration.AgroalConnectionFactoryConfiguration;
import io.agroal.api.configuration.AgroalConnectionPoolConfiguration;
import io.agroal.api.configuration.AgroalDataSourceConfiguration;
import io.agroal.api.configuration.supplier.AgroalConnectionFactoryConfigurationSupplier;
import io.agroal.api.configuration.supplier.AgroalConnectionPoolConfigurationSupplier;
import io.agroal.api.configuration.supplier.AgroalDataSourceConfigurationSupplier;
import io.agroal.pool.wrapper.ConnectionWrapper;
import io.quarkus.agroal.runtime.TransactionIntegration;
import io.quarkus.arc.Arc;
import io.quarkus.datasource.common.runtime.DataSourceUtil;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Predicate;
import javax.sql.XAConnection;
import javax.sql.XADataSource;

/** Changes the settings of each pool just before Quarkus creates it, so that Triumvir is between pool and driver. */
public final class Pools {
    private static final Duration PING_AFTER = Duration.ofMillis(500);
    private static final String CONNECTION_EXCEPTION = "08";

    private final Triumvir triumvir;
    private final Map<String, TransactionIntegration> modes;
    private final Map<String, XADataSource> wrapped = new ConcurrentHashMap<>();

    Pools(Triumvir triumvir, Map<String, TransactionIntegration> modes) {
        this.triumvir = triumvir;
        this.modes = modes;
    }

    /** A build step inserts the call of this method into Quarkus's {@code DataSources}. */
    public static AgroalDataSourceConfiguration adapt(AgroalDataSourceConfiguration original, String name) {
        Pools pools = current();
        TransactionIntegration mode = pools.modes.get(name);
        AgroalConnectionPoolConfiguration given = original.connectionPoolConfiguration();
        var pool = new AgroalConnectionPoolConfigurationSupplier(given)
                .transactionIntegration(new Participation(name, mode, given.transactionIntegration()));
        if (mode == TransactionIntegration.XA) {
            pools.wrap(name, given, pool);
        }
        return new AgroalDataSourceConfigurationSupplier()
                .dataSourceImplementation(original.dataSourceImplementation())
                .metricsEnabled(original.metricsEnabled())
                .connectionPoolConfiguration(pool.get())
                .get();
    }

    static String resourceName(String dataSource) {
        return DataSourceUtil.isDefault(dataSource) ? "default" : dataSource;
    }

    private static Pools current() {
        return Arc.requireContainer().instance(Pools.class).get();
    }

    private void wrap(
            String name, AgroalConnectionPoolConfiguration given, AgroalConnectionPoolConfigurationSupplier pool) {
        AgroalConnectionFactoryConfiguration driver = given.connectionFactoryConfiguration();
        wrapped.computeIfAbsent(name, key -> {
            var source = (WrappedDataSource) triumvir.wrap(resourceName(name), new DriverConnector(name, driver));
            return source.forPool(given.acquisitionTimeout());
        });
        var pings = new Pings();
        // Credentials, properties and the initial SQL are left to the DriverConnector.
        var bridge = new AgroalConnectionFactoryConfigurationSupplier()
                .connectionProviderClass(Bridge.class)
                .jdbcProperty("name", name)
                .jdbcUrl(driver.jdbcUrl())
                .autoCommit(driver.autoCommit())
                .readOnly(driver.readOnly())
                .trackJdbcResources(driver.trackJdbcResources())
                .loginTimeout(driver.loginTimeout());
        if (driver.jdbcTransactionIsolation().isDefined()) {
            bridge.jdbcTransactionIsolation(driver.jdbcTransactionIsolation().level());
        }
        pool.connectionFactoryConfiguration(bridge)
                .recoveryEnable(false)
                .validateOnBorrow(true)
                .connectionValidator(connection -> isUsable(connection, given, pings))
                .exceptionSorter(error -> String.valueOf(error.getSQLState()).startsWith(CONNECTION_EXCEPTION)
                        || given.exceptionSorter().isFatal(error));
    }

    /** Triumvir closes a connection after a failure, unseen by the pool. A busy connection needs no ping. */
    private static boolean isUsable(Connection connection, AgroalConnectionPoolConfiguration given, Pings pings) {
        try {
            Predicate<Duration> isIdleFor = ((ConnectionWrapper) connection).getHandler()::isIdle;
            boolean needsPing = given.validateOnBorrow() || isIdleFor.test(PING_AFTER);
            return !connection.isClosed()
                    && (!needsPing || pings.succeeds(isIdleFor, () -> given.connectionValidator().isValid(connection)));
        } catch (SQLException e) {
            return false;
        }
    }

    /** Leads a pool to its wrapped data source. Agroal takes only a class, and calls its setters. */
    public static final class Bridge extends Connector {
        private XADataSource source;

        public void setName(String name) {
            source = current().wrapped.get(name);
        }

        @Override
        public XAConnection getXAConnection() throws SQLException {
            return OlderStatements.watch(source.getXAConnection());
        }
    }
}
