package dev.triumvir.spring;

import dev.triumvir.spring.internal.guard.ConnectionFactoryKind;
import dev.triumvir.spring.internal.guard.EnlistmentCheck;
import dev.triumvir.spring.internal.guard.Holdings;
import dev.triumvir.spring.internal.guard.Sources;
import dev.triumvir.spring.internal.pools.JmsPool;
import dev.triumvir.spring.internal.pools.ResourceNames;
import dev.triumvir.spring.internal.pools.Shutdown;
import dev.triumvir.xa.Triumvir;
import jakarta.jms.ConnectionFactory;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.jms.XAConnectionFactoryWrapper;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.core.env.Environment;
import org.springframework.jms.config.AbstractJmsListenerContainerFactory;
import org.springframework.jms.core.JmsTemplate;
import org.springframework.jms.listener.AbstractMessageListenerContainer;

/** The beans for JMS. Boot passes its own connection factory to the wrapper. */
@Configuration(proxyBeanMethods = false)
@ConditionalOnClass({XAConnectionFactoryWrapper.class, ConnectionFactory.class, JmsTemplate.class})
class JmsConfiguration {
    @Bean
    XAConnectionFactoryWrapper xaConnectionFactoryWrapper(
            Triumvir triumvir,
            TriumvirProperties properties,
            ResourceNames names,
            Shutdown shutdown,
            ConnectionFactoryKind kind) {
        return factory -> {
            JmsPool pool = new JmsPool(triumvir, factory, properties, shutdown);
            kind.wrapped.add(factory);
            names.add(pool, factory, "jms");
            pool.open();
            return pool;
        };
    }

    @Bean
    ConnectionFactoryKind triumvirConnectionFactoryKind(Environment environment) {
        return new ConnectionFactoryKind(environment);
    }

    @Bean
    EnlistmentCheck.Rule<?> triumvirListenerFactoryRule(Sources sources) {
        return new EnlistmentCheck.Rule<>(
                AbstractJmsListenerContainerFactory.class,
                bean -> ConnectionFactoryKind.receivesInTransaction(Holdings.target(bean), sources),
                "Use a DefaultJmsListenerContainerFactory, and pass it to DefaultJmsListenerContainerFactoryConfigurer "
                        + "with the XA connection factory. Leave its cache level alone.");
    }

    @Bean
    EnlistmentCheck.Rule<?> triumvirListenerContainerRule(Sources sources) {
        return new EnlistmentCheck.Rule<>(
                AbstractMessageListenerContainer.class,
                bean -> ConnectionFactoryKind.receivesInTransaction(Holdings.target(bean), sources),
                "Use a DefaultMessageListenerContainer with the XA connection factory and the transaction manager. "
                        + "Leave its cache level alone.");
    }
}
