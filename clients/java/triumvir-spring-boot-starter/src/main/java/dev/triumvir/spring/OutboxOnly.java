package dev.triumvir.spring;

import dev.triumvir.spring.internal.support.Settings;
import dev.triumvir.spring.internal.support.SetupException;
import java.lang.reflect.RecordComponent;
import java.util.List;
import java.util.Optional;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.aop.scope.ScopedProxyUtils;
import org.springframework.beans.factory.BeanFactoryUtils;
import org.springframework.beans.factory.ObjectFactory;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.BeanFactoryPostProcessor;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.boot.context.properties.source.ConfigurationPropertyName;
import org.springframework.boot.context.properties.source.ConfigurationPropertySource;
import org.springframework.boot.context.properties.source.ConfigurationPropertySources;
import org.springframework.boot.context.properties.source.IterableConfigurationPropertySource;
import org.springframework.context.annotation.Condition;
import org.springframework.context.annotation.ConditionContext;
import org.springframework.core.env.Environment;
import org.springframework.core.env.SystemEnvironmentPropertySource;
import org.springframework.core.type.AnnotatedTypeMetadata;
import org.springframework.util.ClassUtils;

/**
 * Stops the start of an application that has no cluster, but shows that it needs distributed transactions. With
 * Spring's own transaction manager, its work would run without atomicity, and without an error.
 */
final class OutboxOnly implements BeanFactoryPostProcessor, SmartInitializingSingleton {
    private static final Log LOG = LogFactory.getLog(TriumvirAutoConfiguration.class);
    private static final ConfigurationPropertyName OWN = ConfigurationPropertyName.of("triumvir");
    private static final List<ConfigurationPropertyName> OF_XA =
            List.of(ConfigurationPropertyName.of("spring.jta"), ConfigurationPropertyName.of("spring.datasource.xa"));

    /** The types of beans that work with one database does not have. Some are in optional libraries. */
    private static final List<String> DECLARED = List.of(
            "dev.triumvir.xa.Triumvir",
            "dev.triumvir.xa.Saga",
            "javax.sql.XADataSource",
            "jakarta.jms.ConnectionFactory",
            "jakarta.jms.XAConnectionFactory",
            "jakarta.transaction.TransactionManager",
            "org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource",
            "org.springframework.transaction.jta.JtaTransactionManager");

    /** The types of beans that the starter provides only with a cluster. */
    private static final List<String> INJECTED = List.of(
            "dev.triumvir.xa.Triumvir",
            "dev.triumvir.spring.TriumvirDataSources",
            "jakarta.transaction.TransactionManager",
            "jakarta.transaction.TransactionSynchronizationRegistry",
            "jakarta.transaction.UserTransaction",
            "org.springframework.boot.jdbc.XADataSourceWrapper",
            "org.springframework.boot.jms.XAConnectionFactoryWrapper");

    private final Environment environment;
    private ConfigurableListableBeanFactory beans;

    OutboxOnly(Environment environment) {
        this.environment = environment;
    }

    /** Matches if a setting asks for distributed transactions, or if the outbox lacks its library. */
    static final class IsRuledOut implements Condition {
        @Override
        public boolean matches(ConditionContext context, AnnotatedTypeMetadata metadata) {
            return setting(context.getEnvironment()).isPresent()
                    || !ClassUtils.isPresent("org.springframework.jdbc.core.JdbcTemplate", context.getClassLoader());
        }
    }

    @Override
    public void postProcessBeanFactory(ConfigurableListableBeanFactory factory) {
        beans = factory;
        check();
        // Unlike a bean, this is invisible to conditions. It also stops an injection that is optional.
        present(INJECTED).forEach(type -> {
            ObjectFactory<Object> refusal = () -> {
                throw Settings.noReplicas("a bean asks for " + type.getName());
            };
            beans.registerResolvableDependency(type, refusal);
        });
    }

    /** A bean's class can say more than its declared type. */
    @Override
    public void afterSingletonsInstantiated() {
        check();
        LOG.info("Triumvir provides only the outbox, because triumvir.replicas is not set. Spring keeps its own pool"
                + " and transaction manager.");
    }

    private void check() {
        setting(environment).ifPresent(name -> {
            throw new SetupException(
                    name + " was set after the starter had chosen to provide only the outbox.",
                    "Set triumvir.replicas before the beans are defined, for example in application.properties.");
        });
        present(DECLARED).forEach(type -> names(type).stream().findFirst().ifPresent(name -> {
            throw Settings.noReplicas("the bean " + name + " has the type " + type.getName());
        }));
        List<String> sources = names(DataSource.class);
        if (sources.size() > 1) {
            throw Settings.noReplicas("the application has the data sources " + String.join(", ", sources));
        }
    }

    private Stream<Class<?>> present(List<String> types) {
        ClassLoader loader = beans.getBeanClassLoader();
        return types.stream()
                .filter(type -> ClassUtils.isPresent(type, loader))
                .map(type -> ClassUtils.resolveClassName(type, loader));
    }

    /** A scoped bean and its proxy count as one. */
    private List<String> names(Class<?> type) {
        return Stream.of(BeanFactoryUtils.beanNamesForTypeIncludingAncestors(beans, type, true, false))
                .filter(name -> !ScopedProxyUtils.isScopedTarget(name))
                .toList();
    }

    /** The name of a setting that only distributed transactions need. */
    private static Optional<String> setting(Environment environment) {
        for (ConfigurationPropertySource source : ConfigurationPropertySources.get(environment)) {
            if (source instanceof IterableConfigurationPropertySource names) {
                boolean isSystem = source.getUnderlyingSource() instanceof SystemEnvironmentPropertySource;
                for (ConfigurationPropertyName name : names) {
                    if (OF_XA.stream().anyMatch(prefix -> prefix.isAncestorOf(name))
                            || (OWN.isAncestorOf(name) && (!isSystem || isKnown(name)))) {
                        return Optional.of(name.toString());
                    }
                }
            }
        }
        // Some sources cannot list their names.
        return Stream.of("triumvir.replicas", "triumvir.replicas[0]", "spring.jta.enabled")
                .filter(environment::containsProperty)
                .findFirst();
    }

    /** Other variables have the same prefix, such as those that Kubernetes sets for a service named triumvir. */
    private static boolean isKnown(ConfigurationPropertyName variable) {
        String joined = variable.subName(1).toString().replaceAll("[.-]", "");
        return Stream.of(TriumvirProperties.class.getRecordComponents())
                .map(RecordComponent::getName)
                .anyMatch(name -> joined.regionMatches(true, 0, name, 0, name.length()));
    }
}
