package dev.triumvir.spring;

import dev.triumvir.spring.internal.guard.EnlistmentCheck;
import dev.triumvir.spring.internal.guard.Sources;
import dev.triumvir.spring.internal.observe.AttemptSpans;
import dev.triumvir.spring.internal.observe.HealthRegistrar;
import dev.triumvir.spring.internal.observe.TraceParent;
import dev.triumvir.spring.internal.observe.TriumvirMetrics;
import dev.triumvir.spring.internal.pools.ResourceNames;
import dev.triumvir.spring.internal.pools.Shutdown;
import dev.triumvir.spring.internal.support.BootVersions;
import dev.triumvir.spring.internal.support.Narayana;
import dev.triumvir.spring.internal.support.Settings;
import dev.triumvir.spring.internal.support.SetupException;
import dev.triumvir.xa.Triumvir;
import io.micrometer.core.instrument.MeterRegistry;
import io.micrometer.tracing.Tracer;
import jakarta.transaction.TransactionManager;
import jakarta.transaction.TransactionSynchronizationRegistry;
import jakarta.transaction.UserTransaction;
import java.nio.file.Path;
import java.util.List;
import java.util.function.Consumer;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.config.BeanFactoryPostProcessor;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Conditional;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Import;
import org.springframework.context.annotation.Primary;
import org.springframework.core.env.Environment;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.jta.JtaTransactionManager;
import org.springframework.util.StringUtils;
import org.springframework.util.function.SingletonSupplier;

/** The beans of distributed transactions: JTA with Triumvir as its log. */
@Configuration(proxyBeanMethods = false)
@Conditional(OutboxOnly.IsRuledOut.class)
@EnableConfigurationProperties(TriumvirProperties.class)
@Import({JdbcConfiguration.class, JmsConfiguration.class, JpaConfiguration.class, HealthRegistrar.class})
class JtaConfiguration {
    private static final Log LOG = LogFactory.getLog(TriumvirAutoConfiguration.class);

    /** A setting that needs an optional library. */
    interface Extra extends Consumer<Triumvir.Builder> {}

    /** Runs before Boot binds the properties. */
    @Bean
    static BeanFactoryPostProcessor triumvirSettingsCheck(Environment environment) {
        return beans -> {
            Settings.read(environment);
            LOG.info("Triumvir runs distributed transactions with JTA, because triumvir.replicas is set.");
        };
    }

    @Bean
    @ConditionalOnMissingBean
    Triumvir triumvir(TriumvirProperties properties, Environment environment, ObjectProvider<Extra> extras) {
        try {
            Triumvir.Builder builder = Triumvir.builder()
                    .applicationName(Settings.applicationName(environment))
                    .replicas(properties.replicas())
                    .commitTimeout(properties.commitTimeout())
                    .recoveryDelay(properties.recovery().delay())
                    .scanInterval(properties.recovery().scanInterval())
                    .owedInterval(properties.recovery().owedInterval())
                    .enlister(Narayana::enlist);
            if (StringUtils.hasText(properties.tls())) {
                builder.tls(Path.of(properties.tls()));
            }
            Settings.tokenFile(properties, environment).map(Path::of).ifPresent(builder::tokenFile);
            if (StringUtils.hasText(properties.instanceName())) {
                builder.instanceName(properties.instanceName());
            }
            extras.forEach(extra -> extra.accept(builder));
            return builder.build();
        } catch (IllegalArgumentException e) {
            throw new SetupException(e.getMessage(), "Correct the settings below triumvir.");
        }
    }

    @Bean
    @Primary
    @ConditionalOnMissingBean(name = "transactionManager")
    JtaTransactionManager transactionManager(ConfigurableListableBeanFactory beans, TriumvirProperties properties) {
        JtaTransactionManager manager = SavepointsTransactionManager.isWanted(properties.replicas())
                ? new SavepointsTransactionManager(beans)
                : new TriumvirTransactionManager(beans);
        BootVersions.customize(manager, beans);
        return manager;
    }

    @Bean
    SagaLifecycle triumvirSagaLifecycle(ListableBeanFactory beans, TriumvirProperties properties) {
        if (SavepointsTransactionManager.isWanted(properties.replicas())
                && !(beans.getBean("transactionManager") instanceof SavepointsTransactionManager)) {
            throw new SetupException(
                    "The TestServer has savepoints(), but steps would commit through your bean transactionManager.",
                    "Leave that bean out of this test: the starter brings its own.");
        }
        return new SagaLifecycle(beans);
    }

    @Bean
    TransactionManager triumvirJtaManager() {
        return Narayana.manager();
    }

    @Bean
    UserTransaction triumvirUserTransaction() {
        return Narayana.userTransaction();
    }

    @Bean
    TransactionSynchronizationRegistry triumvirSynchronizationRegistry() {
        return Narayana.registry();
    }

    @Bean
    EnlistmentCheck.Rule<PlatformTransactionManager> triumvirTransactionManagerRule() {
        return new EnlistmentCheck.Rule<>(
                PlatformTransactionManager.class, Narayana::isBehind, "Remove it: the starter brings its own.");
    }

    @Bean
    Sources triumvirSources(
            ConfigurableListableBeanFactory beans, ObjectProvider<Sources.Kind> kinds, TriumvirProperties properties) {
        return new Sources(beans, kinds.stream().toList(), properties.nonXaBeans());
    }

    @Bean
    EnlistmentCheck triumvirEnlistmentCheck(
            ConfigurableListableBeanFactory beans, List<EnlistmentCheck.Rule<?>> rules, Sources sources) {
        return new EnlistmentCheck(beans, rules, sources);
    }

    @Bean
    static ResourceNames triumvirResourceNames() {
        return new ResourceNames();
    }

    @Bean
    Shutdown triumvirShutdown(ApplicationContext context, Triumvir triumvir) {
        return new Shutdown(context, triumvir);
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(MeterRegistry.class)
    static class Metrics {
        @Bean
        TriumvirMetrics triumvirMetrics(ObjectProvider<Triumvir> provider) {
            SingletonSupplier<Triumvir> triumvir = SingletonSupplier.of(provider::getObject);
            return new TriumvirMetrics(() -> triumvir.obtain().status());
        }

        @Bean
        Extra triumvirListener(TriumvirMetrics metrics) {
            return builder -> builder.listener(metrics);
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(Tracer.class)
    static class Tracing {
        @Bean
        Extra triumvirTraceParent(ObjectProvider<Tracer> tracer) {
            SingletonSupplier<Tracer> found = SingletonSupplier.of(() -> tracer.getIfUnique(() -> Tracer.NOOP));
            return builder -> builder.traceparent(new TraceParent(found)).attemptTracer(new AttemptSpans(found));
        }
    }
}
