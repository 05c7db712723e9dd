package dev.triumvir.spring;

import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnBooleanProperty;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.core.env.Environment;

/**
 * Configures JTA with Triumvir as its log, unless {@code spring.jta.enabled} is false. An application without any
 * setting below {@code triumvir} keeps Spring's pool and transaction manager, and gets only the outbox. Its start fails
 * if it shows that it needs distributed transactions.
 */
@AutoConfiguration(
        beforeName = {
            "org.springframework.boot.transaction.jta.autoconfigure.JtaAutoConfiguration",
            "org.springframework.boot.autoconfigure.transaction.jta.JtaAutoConfiguration"
        })
@ConditionalOnBooleanProperty(name = "spring.jta.enabled", matchIfMissing = true)
@Import(JtaConfiguration.class)
public final class TriumvirAutoConfiguration {
    TriumvirAutoConfiguration() {}

    @Bean
    @ConditionalOnMissingBean(JtaConfiguration.class)
    static OutboxOnly triumvirOutboxOnly(Environment environment) {
        return new OutboxOnly(environment);
    }
}
