package dev.triumvir.quarkus.internal;

import io.quarkus.hibernate.orm.runtime.tenant.TenantConnectionResolver;
import jakarta.annotation.Priority;
import jakarta.decorator.Decorator;
import jakarta.decorator.Delegate;
import jakarta.enterprise.inject.Any;
import jakarta.inject.Inject;
import jakarta.interceptor.Interceptor;
import org.hibernate.engine.jdbc.connections.spi.ConnectionProvider;

/** An application's resolver can open any connection for a tenant. Those without XA are refused in a transaction. */
@Decorator
@Priority(Interceptor.Priority.LIBRARY_BEFORE)
public class GuardedTenants implements TenantConnectionResolver {
    private final TenantConnectionResolver resolver;

    @Inject
    GuardedTenants(@Delegate @Any TenantConnectionResolver resolver) {
        this.resolver = resolver;
    }

    @Override
    public ConnectionProvider resolve(String tenant) {
        ConnectionProvider connections = resolver.resolve(tenant);
        return connections == null ? null : Guard.around(ConnectionProvider.class, connections);
    }
}
