package dev.triumvir.spring;

import dev.triumvir.xa.Triumvir;
import io.agroal.api.AgroalDataSource;
import io.agroal.api.configuration.AgroalConnectionPoolConfiguration;
import javax.sql.DataSource;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.jdbc.DataSourceUnwrapper;
import org.springframework.boot.jdbc.XADataSourceWrapper;
import org.springframework.boot.jdbc.metadata.AbstractDataSourcePoolMetadata;
import org.springframework.boot.jdbc.metadata.DataSourcePoolMetadataProvider;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Import;
import org.springframework.jdbc.core.JdbcTemplate;

/** The beans for data sources. Boot passes its own data source to the wrapper. */
@Configuration(proxyBeanMethods = false)
@ConditionalOnClass({XADataSourceWrapper.class, JdbcTemplate.class})
@Import(NamedDataSources.class)
class JdbcConfiguration {
    static final String POOLS = "xaDataSourceWrapper";

    @Bean(POOLS)
    DataSourcePools xaDataSourceWrapper(Triumvir triumvir, TriumvirProperties properties) {
        return new DataSourcePools(triumvir, properties.pool());
    }

    @Bean
    EnlistmentCheck.Rule<DataSource> triumvirDataSourceRule(DataSourcePools pools) {
        return new EnlistmentCheck.Rule<>(
                DataSource.class,
                pools::enlists,
                "Declare it below triumvir.datasources, or return XADataSourceWrapper.wrapDataSource(...).");
    }

    /** For Boot's meters {@code jdbc.connections.*}. */
    @Bean
    DataSourcePoolMetadataProvider triumvirPoolMetadataProvider() {
        return source -> {
            AgroalDataSource pool = DataSourceUnwrapper.unwrap(source, AgroalDataSource.class);
            return pool == null ? null : new PoolMetadata(pool);
        };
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
