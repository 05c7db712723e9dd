package dev.triumvir.spring;

import dev.triumvir.spring.internal.guard.EnlistmentCheck;
import dev.triumvir.spring.internal.guard.PersistenceUnitKind;
import dev.triumvir.spring.internal.guard.Sources;
import dev.triumvir.spring.internal.support.Narayana;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import jakarta.transaction.NotSupportedException;
import jakarta.transaction.SystemException;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;

/** Boot connects its own persistence unit to JTA. One of the application that is not connected would never flush. */
@Configuration(proxyBeanMethods = false)
@ConditionalOnClass(EntityManagerFactory.class)
class JpaConfiguration {
    @Bean
    EnlistmentCheck.Rule<EntityManagerFactory> triumvirEntityManagerFactoryRule() {
        return new EnlistmentCheck.Rule<>(
                EntityManagerFactory.class,
                JpaConfiguration::joins,
                "Build it with Boot's EntityManagerFactoryBuilder, jta(true) and a data source of the starter.");
    }

    @Bean
    Sources.Kind triumvirPersistenceUnitKind() {
        return new PersistenceUnitKind();
    }

    /** Tries it in an empty transaction, which needs no connection. */
    private static boolean joins(EntityManagerFactory factory) throws NotSupportedException, SystemException {
        Narayana.manager().begin();
        try (EntityManager entities = factory.createEntityManager()) {
            // Spring's proxy does not know of a unit that is a JTA unit only by its properties.
            return (entities.getDelegate() instanceof EntityManager own ? own : entities).isJoinedToTransaction();
        } finally {
            Narayana.manager().rollback();
        }
    }
}
