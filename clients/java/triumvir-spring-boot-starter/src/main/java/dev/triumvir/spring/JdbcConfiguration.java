package dev.triumvir.spring;

import dev.triumvir.xa.Triumvir;
import io.agroal.api.AgroalDataSource;
import io.agroal.api.configuration.AgroalConnectionPoolConfiguration;
import io.micrometer.core.instrument.MeterRegistry;
import io.micrometer.core.instrument.binder.MeterBinder;
import java.lang.reflect.Method;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.function.BooleanSupplier;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.jdbc.DataSourceUnwrapper;
import org.springframework.boot.jdbc.XADataSourceWrapper;
import org.springframework.boot.jdbc.metadata.AbstractDataSourcePoolMetadata;
import org.springframework.boot.jdbc.metadata.DataSourcePoolMetadataProvider;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Import;
import org.springframework.core.env.Environment;
import org.springframework.core.io.ResourceLoader;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.jdbc.datasource.DataSourceUtils;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ReflectionUtils;

/** The beans for data sources. Boot passes its own data source to the wrapper. */
@Configuration(proxyBeanMethods = false)
@ConditionalOnClass({XADataSourceWrapper.class, JdbcTemplate.class})
@Import(NamedDataSources.class)
class JdbcConfiguration {
    static final String POOLS = "xaDataSourceWrapper";

    @Bean(POOLS)
    DataSourcePools xaDataSourceWrapper(
            Triumvir triumvir, TriumvirProperties properties, ResourceNames names, Shutdown shutdown) {
        return new DataSourcePools(triumvir, properties.pool(), names, shutdown);
    }

    @Bean
    TriumvirDataSources triumvirDataSources(Triumvir triumvir, DataSourcePools pools, ResourceLoader resources) {
        return new TriumvirDataSources(triumvir, pools, resources.getClassLoader());
    }

    @Bean
    Sources.Kind triumvirDataSourceKind(DataSourcePools pools, Environment environment) {
        return new DataSourceKind(pools, environment);
    }

    /** For Boot's meters {@code jdbc.connections.*}. */
    @Bean
    DataSourcePoolMetadataProvider triumvirPoolMetadataProvider() {
        return source -> {
            AgroalDataSource pool = DataSourceUnwrapper.unwrap(source, AgroalDataSource.class);
            return pool == null ? null : new PoolMetadata(pool);
        };
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(MeterRegistry.class)
    static class Metrics {
        @Bean
        MeterBinder triumvirPoolMetrics(TriumvirDataSources dataSources) {
            return registry -> dataSources.observe(new PoolMetrics(registry));
        }
    }

    private record DataSourceKind(DataSourcePools pools, Environment environment) implements Sources.Kind {
        @Override
        public Class<?> type() {
            return DataSource.class;
        }

        @Override
        public String advice() {
            return "Remove that data source, and declare the database below spring.datasource if it is the main one, "
                    + "or else below triumvir.datasources. A router may hold the results of "
                    + "XADataSourceWrapper.wrapDataSource(...).";
        }

        @Override
        public boolean enlists(Object source) {
            return source instanceof DataSourcePool.Handle;
        }

        @Override
        public boolean isWrapped(Object source) {
            return pools.hasWrapped(source);
        }

        @Override
        public boolean passesOn(Object source) {
            try {
                return source instanceof AbstractRoutingDataSource || DataSourcePool.isBehind((DataSource) source);
            } catch (SQLException | RuntimeException e) {
                return false;
            }
        }

        @Override
        public boolean leadsToXa(Object source) {
            try {
                if (source instanceof AbstractRoutingDataSource router) {
                    return Stream.concat(
                                    router.getResolvedDataSources().values().stream(),
                                    Stream.ofNullable(router.getResolvedDefaultDataSource()))
                            .allMatch(this::leadsToXa);
                }
                return DataSourcePool.isBehind((DataSource) source);
            } catch (SQLException | RuntimeException e) {
                return false;
            }
        }

        @Override
        public boolean isPart(Object object) {
            return object instanceof Connection || object instanceof Statement;
        }

        @Override
        public Object guard(Object object, Object source) {
            return JdbcGuard.of(object, source, () -> true);
        }

        @Override
        public boolean guardWithin(Object source, BooleanSupplier isOutsider) {
            return HikariGuard.install((DataSource) source);
        }

        /** After a suspension, Spring has a holder that has given its connection back. */
        @Override
        public void bindEarly(Object source, Object holder, BooleanSupplier isOutsider) {
            boolean isEmpty =
                    holder == null || (holder instanceof ConnectionHolder it && it.getConnectionHandle() == null);
            if (isEmpty && BindingCheck.isAskedBy("doGetConnection")) {
                DataSourceUtils.getConnection((DataSource) source);
                ConnectionHolder bound = (ConnectionHolder) TransactionSynchronizationManager.getResource(source);
                bound.released();
                if (holder != null) {
                    guardBinding(source, bound, isOutsider);
                }
            }
        }

        @Override
        public boolean guardBinding(Object source, Object holder, BooleanSupplier isOutsider) {
            if (!(holder instanceof ConnectionHolder it)) {
                return false;
            }
            Connection connection = it.getConnectionHandle() == null ? null : it.getConnection();
            if (connection != null && !JdbcGuard.isKnownToBeSafe(connection) && isOutsider.getAsBoolean()) {
                Method setter = ReflectionUtils.findMethod(ConnectionHolder.class, "setConnection", Connection.class);
                ReflectionUtils.makeAccessible(setter);
                ReflectionUtils.invokeMethod(setter, it, guard(connection, source));
            }
            return true;
        }

        @Override
        public boolean hasSettings() {
            return Stream.of("url", "jndi-name", "xa.data-source-class-name")
                    .anyMatch(key -> environment.containsProperty("spring.datasource." + key));
        }
    }

    private static final class PoolMetadata extends AbstractDataSourcePoolMetadata<AgroalDataSource> {
        PoolMetadata(AgroalDataSource pool) {
            super(pool);
        }

        @Override
        public Integer getActive() {
            return (int) getDataSource().getMetrics().activeCount();
        }

        @Override
        public Integer getIdle() {
            return (int) getDataSource().getMetrics().availableCount();
        }

        @Override
        public Integer getMax() {
            return settings().maxSize();
        }

        @Override
        public Integer getMin() {
            return settings().minSize();
        }

        @Override
        public String getValidationQuery() {
            return null;
        }

        @Override
        public Boolean getDefaultAutoCommit() {
            return settings().connectionFactoryConfiguration().autoCommit();
        }

        private AgroalConnectionPoolConfiguration settings() {
            return getDataSource().getConfiguration().connectionPoolConfiguration();
        }
    }
}
