package dev.triumvir.spring.internal.observe;

import io.agroal.api.AgroalDataSource;
import io.agroal.api.configuration.AgroalConnectionPoolConfiguration;
import org.springframework.boot.jdbc.metadata.AbstractDataSourcePoolMetadata;

/** What Boot reads of a pool that is a bean. */
public final class PoolMetadata extends AbstractDataSourcePoolMetadata<AgroalDataSource> {
    public PoolMetadata(AgroalDataSource pool) {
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
