package dev.triumvir.spring;

import dev.triumvir.spring.internal.guard.DataSourceKind;
import dev.triumvir.spring.internal.guard.Sources;
import dev.triumvir.spring.internal.observe.PoolMetadata;
import dev.triumvir.spring.internal.observe.PoolMetrics;
import dev.triumvir.spring.internal.pools.DataSourcePools;
import dev.triumvir.spring.internal.pools.NamedDataSources;
import dev.triumvir.spring.internal.pools.ResourceNames;
import dev.triumvir.spring.internal.pools.Shutdown;
import dev.triumvir.xa.Triumvir;
import io.agroal.api.AgroalDataSource;
import io.micrometer.core.instrument.MeterRegistry;
import io.micrometer.core.instrument.binder.MeterBinder;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.jdbc.DataSourceUnwrapper;
import org.springframework.boot.jdbc.XADataSourceWrapper;
import org.springframework.boot.jdbc.metadata.DataSourcePoolMetadataProvider;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Import;
import org.springframework.core.env.Environment;
import org.springframework.core.io.ResourceLoader;
import org.springframework.jdbc.core.JdbcTemplate;

/** The beans for data sources. Boot passes its own data source to the wrapper. */
@Configuration(proxyBeanMethods = false)
@ConditionalOnClass({XADataSourceWrapper.class, JdbcTemplate.class})
@Import(NamedDataSources.class)
class JdbcConfiguration {
    @Bean(DataSourcePools.BEAN)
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
            return registry -> dataSources.observe(new PoolMetrics(registry)::added);
        }
    }
}
