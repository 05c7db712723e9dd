package dev.triumvir.quarkus.app;

import dev.triumvir.quarkus.NonXa;
import io.agroal.api.AgroalDataSource;
import io.agroal.api.configuration.supplier.AgroalDataSourceConfigurationSupplier;
import io.quarkus.agroal.runtime.AgroalDataSourceUtil;
import io.quarkus.arc.Unremovable;
import io.quarkus.credentials.CredentialsProvider;
import io.quarkus.hibernate.orm.PersistenceUnitExtension;
import io.quarkus.hibernate.orm.runtime.customized.QuarkusConnectionProvider;
import io.quarkus.hibernate.orm.runtime.tenant.TenantConnectionResolver;
import io.quarkus.hibernate.orm.runtime.tenant.TenantResolver;
import io.smallrye.common.annotation.Identifier;
import jakarta.enterprise.context.ApplicationScoped;
import jakarta.enterprise.inject.Produces;
import jakarta.inject.Singleton;
import jakarta.jms.ConnectionFactory;
import java.lang.reflect.Proxy;
import java.sql.SQLException;
import java.util.Map;
import javax.sql.DataSource;
import org.eclipse.microprofile.config.ConfigProvider;
import org.hibernate.engine.jdbc.connections.spi.ConnectionProvider;
import org.postgresql.ds.PGSimpleDataSource;

/** What an application may bring itself. The setting {@code shop.unguarded} omits the guards. */
@Singleton
class Beans {
    static final ThreadLocal<String> TENANT = ThreadLocal.withInitial(() -> "plain");

    @Produces
    @ApplicationScoped
    @Identifier("own")
    DataSource own() {
        var source = new PGSimpleDataSource();
        source.setUrl(setting("postgres"));
        source.setUser(setting("user"));
        return guard(DataSource.class, source);
    }

    @Produces
    @Singleton
    @Identifier("router")
    DataSource router(@io.quarkus.agroal.DataSource("plain") DataSource target) {
        return NonXa.guard(DataSource.class, target);
    }

    /** Its methods do nothing. */
    @Produces
    @Singleton
    ConnectionFactory broker() {
        Class<?>[] types = {ConnectionFactory.class};
        Object factory = Proxy.newProxyInstance(getClass().getClassLoader(), types, (self, method, arguments) -> null);
        return guard(ConnectionFactory.class, (ConnectionFactory) factory);
    }

    private static <T> T guard(Class<T> type, T bean) {
        return setting("unguarded").isEmpty() ? NonXa.guard(type, bean) : bean;
    }

    private static String setting(String name) {
        return ConfigProvider.getConfig().getOptionalValue("shop." + name, String.class).orElse("");
    }

    @ApplicationScoped
    @Unremovable
    static class Vault implements CredentialsProvider {
        @Override
        public Map<String, String> getCredentials(String name) {
            return Map.of(USER_PROPERTY_NAME, setting("user"));
        }
    }

    @ApplicationScoped
    @PersistenceUnitExtension("tenants")
    static class Tenants implements TenantResolver {
        @Override
        public String getDefaultTenantId() {
            return "plain";
        }

        @Override
        public String resolveTenantId() {
            return TENANT.get();
        }
    }

    /** The tenant {@code plain} has an XA data source, and any other a pool that knows nothing of transactions. */
    @ApplicationScoped
    @PersistenceUnitExtension("tenants")
    static class TenantConnections implements TenantConnectionResolver {
        @Override
        public ConnectionProvider resolve(String tenant) {
            if (tenant.equals("plain")) {
                return new QuarkusConnectionProvider(AgroalDataSourceUtil.dataSourceInstance(tenant).get());
            }
            var pool = new AgroalDataSourceConfigurationSupplier();
            pool.connectionPoolConfiguration()
                    .maxSize(1)
                    .connectionFactoryConfiguration()
                    .jdbcUrl(setting("postgres") + "?user=" + setting("user"));
            try {
                return new QuarkusConnectionProvider(AgroalDataSource.from(pool));
            } catch (SQLException e) {
                throw new IllegalStateException(e);
            }
        }
    }
}
