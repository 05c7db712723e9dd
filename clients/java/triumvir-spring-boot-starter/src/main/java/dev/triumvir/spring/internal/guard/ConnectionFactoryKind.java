package dev.triumvir.spring.internal.guard;

import static org.springframework.jms.listener.DefaultMessageListenerContainer.CACHE_CONSUMER;
import static org.springframework.jms.listener.DefaultMessageListenerContainer.CACHE_SESSION;

import dev.triumvir.spring.internal.pools.JmsPool;
import dev.triumvir.spring.internal.pools.Wrapped;
import dev.triumvir.spring.internal.support.Narayana;
import dev.triumvir.spring.internal.support.SetupException;
import jakarta.jms.Connection;
import jakarta.jms.ConnectionFactory;
import jakarta.jms.JMSException;
import java.util.function.BooleanSupplier;
import java.util.function.Predicate;
import java.util.stream.Stream;
import org.springframework.beans.BeansException;
import org.springframework.beans.DirectFieldAccessor;
import org.springframework.core.env.Environment;
import org.springframework.jms.config.DefaultJmsListenerContainerFactory;
import org.springframework.jms.connection.DelegatingConnectionFactory;
import org.springframework.jms.connection.JmsResourceHolder;
import org.springframework.jms.listener.DefaultMessageListenerContainer;
import org.springframework.jms.support.JmsUtils;
import org.springframework.transaction.support.ResourceHolderSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** A {@code CachingConnectionFactory} does not enlist: the pool enlists a session only when it lends it. */
public final class ConnectionFactoryKind implements Sources.Kind {
    public final Wrapped wrapped = new Wrapped();

    private final boolean hasSettings;

    public ConnectionFactoryKind(Environment environment) {
        hasSettings = Stream.of("activemq.broker-url", "artemis.broker-url", "artemis.mode", "jms.jndi-name")
                .anyMatch(key -> environment.containsProperty("spring." + key));
    }

    @Override
    public Class<?> type() {
        return ConnectionFactory.class;
    }

    @Override
    public String advice() {
        return "Remove that connection factory, and let Boot create one. For a second broker, return "
                + "XAConnectionFactoryWrapper.wrapConnectionFactory(...) from a @Bean(defaultCandidate = false), "
                + "with no cache around it.";
    }

    @Override
    public boolean enlists(Object source) {
        return source instanceof JmsPool;
    }

    @Override
    public boolean isWrapped(Object source) {
        return wrapped.contains(source);
    }

    @Override
    public boolean leadsToXa(Object source) {
        return reachesPool(source);
    }

    /** Spring creates its session on the connection that it finds in the holder. */
    @Override
    public void bindEarly(Object source, Object holder, BooleanSupplier isOutsider) {
        if (holder != null || !BindingCheck.isAskedBy("doGetTransactionalSession") || !isOutsider.getAsBoolean()) {
            return;
        }
        ConnectionFactory factory = (ConnectionFactory) source;
        JmsResourceHolder guarded = new JmsResourceHolder(factory);
        try {
            guarded.addConnection((Connection) JmsGuard.of(factory.createConnection(), source));
        } catch (JMSException e) {
            throw JmsUtils.convertJmsAccessException(e);
        }
        TransactionSynchronizationManager.bindResource(source, guarded);
        TransactionSynchronizationManager.registerSynchronization(
                new ResourceHolderSynchronization<>(guarded, source) {
                    @Override
                    protected void releaseResource(JmsResourceHolder resources, Object key) {
                        resources.closeAll();
                    }
                });
    }

    @Override
    public boolean guardBinding(Object source, Object holder, BooleanSupplier isOutsider) {
        return holder instanceof JmsResourceHolder it
                && (it.getSession() instanceof JmsPool.Enlisted
                        || it.getSession() instanceof Guard.Mark
                        || it.getConnection() instanceof Guard.Mark);
    }

    @Override
    public boolean hasSettings() {
        return hasSettings;
    }

    /** Takes a listener container, or a factory of them. */
    public static boolean receivesInTransaction(Object bean, Sources sources) {
        return (bean instanceof DefaultJmsListenerContainerFactory || bean instanceof DefaultMessageListenerContainer)
                && fieldsFit(bean, factory -> reachesPool(factory)
                        || (sources.outsiders(factory).isEmpty() && !sources.usesListed(factory)));
    }

    private static boolean reachesPool(Object factory) {
        Object target = factory == null ? null : Holdings.target(factory);
        return target instanceof DelegatingConnectionFactory delegating
                ? reachesPool(delegating.getTargetConnectionFactory())
                : target instanceof JmsPool;
    }

    /** Containers and their factories lack getters, but have the same private fields. */
    public static boolean fieldsFit(Object bean, Predicate<Object> enlists) {
        try {
            DirectFieldAccessor fields = new DirectFieldAccessor(bean);
            boolean cachesSessions = (fields.getPropertyValue("cacheLevel") instanceof Integer level
                            && (level == CACHE_SESSION || level == CACHE_CONSUMER))
                    || (bean instanceof DefaultJmsListenerContainerFactory
                            && fields.getPropertyValue("cacheLevelName") instanceof String name
                            && name.matches("CACHE_(SESSION|CONSUMER)"));
            return !cachesSessions
                    && fields.getPropertyValue("connectionFactory") instanceof ConnectionFactory factory
                    && enlists.test(factory)
                    && Narayana.isBehind(fields.getPropertyValue("transactionManager"));
        } catch (BeansException e) {
            throw new SetupException(
                    "With this version of Spring, the starter cannot check whether a " + bean.getClass().getName()
                            + " receives inside the transaction: " + e.getMessage() + ".",
                    "Use a version of Spring Boot that the starter supports, or upgrade the starter.");
        }
    }
}
