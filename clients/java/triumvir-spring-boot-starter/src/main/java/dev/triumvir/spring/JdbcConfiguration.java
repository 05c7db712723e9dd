package dev.triumvir.spring;

import dev.triumvir.xa.Triumvir;
import io.agroal.api.AgroalDataSource;
import io.agroal.api.configuration.AgroalConnectionPoolConfiguration;
import io.micrometer.core.instrument.MeterRegistry;
import io.micrometer.core.instrument.binder.MeterBinder;
import java.sql.SQLException;
import java.util.Optional;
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
        public boolean hasEnlisted(Object holder) {
            try {
                // After a suspension, Spring binds a holder again that has given its connection back.
                return holder instanceof ConnectionHolder it
                        && (it.getConnectionHandle() == null || AgroalBridge.hasLent(it.getConnection()));
            } catch (SQLException e) {
                return false;
            }
        }

        @Override
        public Optional<AutoCloseable> refuseWrites(Object source, Object holder) throws SQLException {
            if (!(holder instanceof ConnectionHolder it)) {
                return Optional.empty();
            }
            if (it.getConnectionHandle() == null) {
                // Spring puts a new connection into the holder that it has bound again.
                DataSourceUtils.doGetConnection((DataSource) source);
                it.released();
            }
            return hasEnlisted(it) ? Optional.of(() -> {}) : ReadOnlyConnection.make(it.getConnection());
        }

        @Override
        public boolean isXaMeant() {
            return pools.hasWrappedAny()
                    || Stream.of("url", "jndi-name", "xa.data-source-class-name")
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
