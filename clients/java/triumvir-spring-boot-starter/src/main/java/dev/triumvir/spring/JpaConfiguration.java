package dev.triumvir.spring;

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
                "Build it with Boot's EntityManagerFactoryBuilder and jta(true).");
    }

    /** Tries it in an empty transaction, which needs no connection. */
    private static boolean joins(EntityManagerFactory factory) throws NotSupportedException, SystemException {
        Narayana.manager().begin();
        try (EntityManager entities = factory.createEntityManager()) {
            return entities.isJoinedToTransaction();
        } finally {
            Narayana.manager().rollback();
        }
    }
}
