package dev.triumvir.spring.internal.pools;

import dev.triumvir.spring.TriumvirProperties;
import dev.triumvir.xa.Triumvir;
import io.agroal.api.AgroalDataSource;
import javax.sql.DataSource;
import javax.sql.XADataSource;
import org.springframework.boot.jdbc.XADataSourceWrapper;

/** Makes the pools of all data sources. */
public final class DataSourcePools implements XADataSourceWrapper {
    public static final String BEAN = "xaDataSourceWrapper";

    private final Triumvir triumvir;
    private final TriumvirProperties.Pool settings;
    private final ResourceNames names;
    private final Shutdown shutdown;
    private final Deadlocks deadlocks;
    private final Wrapped wrapped = new Wrapped();

    public DataSourcePools(
            Triumvir triumvir, TriumvirProperties.Pool settings, ResourceNames names, Shutdown shutdown) {
        this.triumvir = triumvir;
        this.settings = settings;
        this.names = names;
        this.shutdown = shutdown;
        deadlocks = new Deadlocks(triumvir, settings.lockTimeout());
    }

    @Override
    public DataSource wrapDataSource(XADataSource source) {
        DataSourcePool pool = new DataSourcePool(triumvir, source, settings, deadlocks);
        wrapped.add(source);
        names.add(pool, source, "db");
        return pool.handle(shutdown);
    }

    /** {@code database} may override the settings of the pool, or be null. */
    public AgroalDataSource pool(String name, XADataSource source, TriumvirProperties.Database database) {
        DataSourcePool pool =
                new DataSourcePool(triumvir, source, database == null ? settings : settingsOf(database), deadlocks);
        pool.setName(name);
        pool.open();
        return pool.handle(shutdown);
    }

    public boolean hasWrapped(Object source) {
        return wrapped.contains(source);
    }

    /** With what one data source overrides. */
    private TriumvirProperties.Pool settingsOf(TriumvirProperties.Database database) {
        return new TriumvirProperties.Pool(
                database.maxPoolSize() == null ? settings.maxSize() : database.maxPoolSize(),
                settings.minSize(),
                settings.acquisitionTimeout(),
                settings.maxLifetime(),
                database.initSql() == null ? settings.initSql() : database.initSql(),
                settings.leakTimeout(),
                settings.lockTimeout());
    }
}
