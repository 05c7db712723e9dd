package dev.triumvir.quarkus.internal;

import io.quarkus.agroal.runtime.TransactionIntegration;
import io.quarkus.arc.Arc;
import io.quarkus.arc.ClientProxy;
import io.quarkus.arc.InjectableBean;
import io.quarkus.arc.InstanceHandle;
import io.quarkus.arc.ManagedContext;
import io.quarkus.datasource.common.runtime.DataSourceUtil;
import io.quarkus.runtime.StartupEvent;
import io.quarkus.runtime.configuration.ConfigurationException;
import jakarta.annotation.Priority;
import jakarta.enterprise.context.Dependent;
import jakarta.enterprise.event.Observes;
import jakarta.enterprise.inject.Any;
import jakarta.enterprise.inject.Instance;
import jakarta.inject.Singleton;
import jakarta.interceptor.Interceptor;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.TreeSet;
import java.util.function.BiFunction;
import javax.sql.DataSource;

/**
 * Stops the start if the work of a bean would stay outside the transaction, or join it as a last resource. It creates
 * all pools, and so their recovery begins.
 */
@Singleton
public final class StartCheck {
    /** Tells what is wrong with a bean of this type, and what to do about it. */
    record Rule<T>(Class<T> type, BiFunction<InjectableBean<?>, T, Optional<String>> problem) {}

    /** A bean with more rules, for the types of another extension. */
    interface Rules {
        List<Rule<?>> rules();
    }

    private final List<String> nonXa;
    private final Instance<Rules> more;

    StartCheck(TriumvirConfig config, Instance<Rules> more) {
        nonXa = config.nonXaDatasources().orElse(List.of());
        this.more = more;
    }

    /** Runs before the other observers, and so before any request or scheduled job. */
    void check(@Observes @Priority(Interceptor.Priority.PLATFORM_BEFORE - 1000) StartupEvent event) {
        var rules = new ArrayList<Rule<?>>(List.of(new Rule<>(DataSource.class, this::dataSource)));
        jms().ifPresent(type -> rules.add(new Rule<>(type, StartCheck::connectionFactory)));
        more.forEach(some -> rules.addAll(some.rules()));

        Set<String> problems = new TreeSet<>();
        ManagedContext request = Arc.requireContainer().requestContext();
        boolean wasActive = request.isActive();
        if (!wasActive) {
            request.activate();
        }
        try {
            rules.forEach(rule -> apply(rule, problems));
        } finally {
            if (!wasActive) {
                request.terminate();
            }
        }
        if (!problems.isEmpty()) {
            throw new ConfigurationException(
                    "Work would stay outside the distributed transaction:\n- " + String.join("\n- ", problems));
        }
    }

    private static <T> void apply(Rule<T> rule, Set<String> problems) {
        for (InstanceHandle<T> handle :
                Arc.requireContainer().select(rule.type(), Any.Literal.INSTANCE).handles()) {
            InjectableBean<T> bean = handle.getBean();
            // A producer may return null.
            if (bean.isActive() && handle.get() != null) {
                rule.problem().apply(bean, ClientProxy.unwrap(handle.get())).ifPresent(problems::add);
                if (bean.getScope() == Dependent.class) {
                    handle.destroy();
                }
            }
        }
    }

    private Optional<String> dataSource(InjectableBean<?> bean, DataSource source) {
        if (Guard.guards(source)) {
            return Optional.empty();
        }
        Participation pool = Participation.of(source).orElse(null);
        if (pool == null) {
            return Optional.of(describe(bean, source) + " is not one of Quarkus's data sources. Replace it with one"
                    + " below quarkus.datasource that has jdbc.transactions=xa. If it only routes to such data sources,"
                    + " or is never used in a transaction, produce NonXa.guard(DataSource.class, it) instead.");
        }
        if (pool.mode() == TransactionIntegration.XA || nonXa.contains(pool.name())) {
            return Optional.empty();
        }
        return Optional.of("The data source " + pool.name() + " has no XA. Set "
                + DataSourceUtil.dataSourcePropertyKey(pool.name(), "jdbc.transactions")
                + "=xa, and build the application again. If it never shares a transaction with anything else, you can"
                + " add " + pool.name() + " to quarkus.triumvir.non-xa-datasources instead.");
    }

    private static Optional<String> connectionFactory(InjectableBean<?> bean, Object factory) {
        return Guard.guards(factory)
                ? Optional.empty()
                : Optional.of(describe(bean, factory) + " is a JMS connection factory, and this extension cannot enlist"
                        + " JMS. To send a message with a transaction, use Triumvir.publish and an adapter. For JMS"
                        + " outside transactions, replace the bean with NonXa.guard(ConnectionFactory.class, it).");
    }

    static String describe(InjectableBean<?> bean, Object instance) {
        String name = bean.getName() == null ? instance.getClass().getName() : bean.getName();
        return "The bean " + name + (bean.getDeclaringBean() == null ? "" : " of " + bean.getBeanClass().getName());
    }

    private static Optional<Class<?>> jms() {
        try {
            ClassLoader application = Thread.currentThread().getContextClassLoader();
            return Optional.of(application.loadClass("jakarta.jms.ConnectionFactory"));
        } catch (ClassNotFoundException e) {
            return Optional.empty();
        }
    }
}
