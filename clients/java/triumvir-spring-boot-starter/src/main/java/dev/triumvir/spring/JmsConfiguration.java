package dev.triumvir.spring;

import static org.springframework.jms.listener.DefaultMessageListenerContainer.CACHE_CONSUMER;
import static org.springframework.jms.listener.DefaultMessageListenerContainer.CACHE_SESSION;

import dev.triumvir.xa.Triumvir;
import dev.triumvir.xa.TriumvirJms;
import jakarta.jms.ConnectionFactory;
import org.messaginghub.pooled.jms.JmsPoolXAConnectionFactory;
import org.springframework.aop.framework.AopProxyUtils;
import org.springframework.beans.DirectFieldAccessor;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.jms.XAConnectionFactoryWrapper;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.jms.config.AbstractJmsListenerContainerFactory;
import org.springframework.jms.config.DefaultJmsListenerContainerFactory;
import org.springframework.jms.connection.DelegatingConnectionFactory;
import org.springframework.jms.core.JmsTemplate;
import org.springframework.jms.listener.AbstractMessageListenerContainer;
import org.springframework.jms.listener.DefaultMessageListenerContainer;

/** The beans for JMS. Boot passes its own connection factory to the wrapper. */
@Configuration(proxyBeanMethods = false)
@ConditionalOnClass({XAConnectionFactoryWrapper.class, ConnectionFactory.class, JmsTemplate.class})
class JmsConfiguration {
    @Bean
    XAConnectionFactoryWrapper xaConnectionFactoryWrapper(Triumvir triumvir, TriumvirProperties properties) {
        TriumvirProperties.Jms settings = properties.jms();
        return factory -> {
            String name = ResourceNames.current("jms");
            String address = settings.addresses().get(name);
            Pool pool = new Pool();
            pool.setConnectionFactory(
                    address == null
                            ? TriumvirJms.wrap(triumvir, name, factory)
                            : TriumvirJms.wrap(triumvir, name, address, factory));
            pool.setTransactionManager(Narayana.manager());
            pool.setMaxConnections(settings.maxConnections());
            pool.setMaxSessionsPerConnection(settings.maxSessions());
            pool.setBlockIfSessionPoolIsFullTimeout(properties.pool().acquisitionTimeout().toMillis());
            return pool;
        };
    }

    @Bean
    EnlistmentCheck.Rule<ConnectionFactory> triumvirConnectionFactoryRule() {
        return new EnlistmentCheck.Rule<>(
                ConnectionFactory.class,
                JmsConfiguration::enlists,
                "Let Boot create it, or return XAConnectionFactoryWrapper.wrapConnectionFactory(...), with no cache.");
    }

    @Bean
    EnlistmentCheck.Rule<?> triumvirListenerFactoryRule() {
        return new EnlistmentCheck.Rule<>(
                AbstractJmsListenerContainerFactory.class,
                JmsConfiguration::receivesInTransaction,
                "Use a DefaultJmsListenerContainerFactory, and pass it to DefaultJmsListenerContainerFactoryConfigurer "
                        + "with the XA connection factory. Leave its cache level alone.");
    }

    @Bean
    EnlistmentCheck.Rule<?> triumvirListenerContainerRule() {
        return new EnlistmentCheck.Rule<>(
                AbstractMessageListenerContainer.class,
                JmsConfiguration::receivesInTransaction,
                "Use a DefaultMessageListenerContainer with the XA connection factory and the transaction manager. "
                        + "Leave its cache level alone.");
    }

    /** A {@code CachingConnectionFactory} does not: the pool enlists a session only when it lends it. */
    private static boolean enlists(Object factory) {
        if (factory instanceof DelegatingConnectionFactory delegating) {
            return enlists(delegating.getTargetConnectionFactory());
        }
        return factory != null && (factory instanceof Pool || enlists(AopProxyUtils.getSingletonTarget(factory)));
    }

    /** Takes a listener container, or a factory of them. They lack getters, but have the same fields. */
    private static boolean receivesInTransaction(Object bean) {
        if (!(bean instanceof DefaultJmsListenerContainerFactory || bean instanceof DefaultMessageListenerContainer)) {
            return false;
        }
        DirectFieldAccessor fields = new DirectFieldAccessor(bean);
        boolean cachesSessions = (fields.getPropertyValue("cacheLevel") instanceof Integer level
                        && (level == CACHE_SESSION || level == CACHE_CONSUMER))
                || (bean instanceof DefaultJmsListenerContainerFactory
                        && fields.getPropertyValue("cacheLevelName") instanceof String name
                        && name.matches("CACHE_(SESSION|CONSUMER)"));
        return !cachesSessions
                && enlists(fields.getPropertyValue("connectionFactory"))
                && Narayana.isBehind(fields.getPropertyValue("transactionManager"));
    }

    /** Spring closes it with the context. */
    static final class Pool extends JmsPoolXAConnectionFactory implements AutoCloseable {
        private static final long serialVersionUID = 1;

        @Override
        public void close() {
            stop();
        }
    }
}
