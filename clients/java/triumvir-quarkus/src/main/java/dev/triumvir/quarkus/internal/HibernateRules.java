package dev.triumvir.quarkus.internal;

import io.quarkus.arc.InjectableBean;
import io.quarkus.hibernate.orm.runtime.customized.QuarkusConnectionProvider;
import io.quarkus.hibernate.orm.runtime.tenant.TenantConnectionResolver;
import jakarta.inject.Singleton;
import jakarta.persistence.EntityManagerFactory;
import jakarta.persistence.PersistenceUnitTransactionType;
import java.util.List;
import java.util.Optional;
import org.hibernate.engine.jdbc.connections.spi.ConnectionProvider;
import org.hibernate.engine.spi.SessionFactoryImplementor;

/** A persistence unit must use JTA, and get its connections from Quarkus's data sources, which are checked, too. */
@Singleton
public final class HibernateRules implements StartCheck.Rules {
    HibernateRules() {}

    @Override
    public List<StartCheck.Rule<?>> rules() {
        return List.of(
                new StartCheck.Rule<>(EntityManagerFactory.class, (bean, unit) -> unit(unit)),
                new StartCheck.Rule<>(TenantConnectionResolver.class, HibernateRules::resolver));
    }

    private static Optional<String> unit(EntityManagerFactory unit) {
        // A unit with tenants has none.
        ConnectionProvider connections = unit.unwrap(SessionFactoryImplementor.class)
                .getServiceRegistry()
                .getService(ConnectionProvider.class);
        if (unit.getTransactionType() == PersistenceUnitTransactionType.JTA
                && (connections == null || connections instanceof QuarkusConnectionProvider)) {
            return Optional.empty();
        }
        return Optional.of("The persistence unit " + unit.getName() + " has connections or transactions of its own."
                + " Give it the transaction type JTA, and in place of its own JDBC URL a data source below"
                + " quarkus.datasource that has this URL and jdbc.transactions=xa.");
    }

    /** {@link GuardedTenants} can decorate only classes. */
    private static Optional<String> resolver(InjectableBean<?> bean, TenantConnectionResolver resolver) {
        return bean.getDeclaringBean() == null
                ? Optional.empty()
                : Optional.of(StartCheck.describe(bean, resolver) + " comes from a producer, so its connections cannot"
                        + " be checked. Make its class the bean.");
    }
}
