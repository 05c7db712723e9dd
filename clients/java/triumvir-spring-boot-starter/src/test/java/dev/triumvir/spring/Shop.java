package dev.triumvir.spring;

import static org.assertj.core.api.Assertions.assertThat;

import dev.triumvir.junit.internal.Await;
import dev.triumvir.xa.Triumvir;
import io.micrometer.core.instrument.MeterRegistry;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.boot.SpringBootVersion;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ApplicationContextInitializer;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.core.io.DefaultResourceLoader;
import org.springframework.expression.spel.standard.SpelExpressionParser;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;

/** A running application with two databases. It uses only classes that Boot 3.5 has, too. */
final class Shop implements AutoCloseable {
    /** A library on the class path that Boot configures only if a test asks for it. */
    enum Library {
        HIBERNATE("hibernate.autoconfigure", "autoconfigure.orm.jpa", "HibernateJpaAutoConfiguration"),
        CLASSIC("activemq.autoconfigure", "autoconfigure.jms.activemq", "ActiveMQAutoConfiguration"),
        ARTEMIS("artemis.autoconfigure", "autoconfigure.jms.artemis", "ArtemisAutoConfiguration");

        final String classes;

        Library(String inBoot4, String inBoot3, String name) {
            classes = "org.springframework.boot.%s.%3$s,org.springframework.boot.%s.%3$s"
                    .formatted(inBoot4, inBoot3, name);
        }
    }

    final ConfigurableApplicationContext context;
    final Transactions transactions;
    final JdbcTemplate orders;
    final JdbcTemplate stock;

    private Shop(ConfigurableApplicationContext context) {
        this.context = context;
        transactions = context.getBean(Transactions.class);
        Templates templates = context.getBean(Templates.class);
        orders = templates.orders();
        stock = templates.stock();
    }

    /** With deadlines that a starved machine does not reach. */
    static Builder builder() {
        return new Builder()
                .set("spring.application.name", "shop" + Servers.nextNumber())
                .set("spring.transaction.default-timeout", "4m")
                .set("triumvir.replicas", Servers.cluster().replicas())
                .set("triumvir.tls", Servers.cluster().tls())
                .set("triumvir.commit-timeout", "3m")
                .set("triumvir.recovery.delay", "3m")
                .set("triumvir.pool.acquisition-timeout", "3m")
                .set("spring.datasource.url", Servers.orders().url("orders"))
                .set("spring.datasource.username", Servers.orders().user())
                .set("triumvir.datasources.stock.url", Servers.stock().url("stock"))
                .set("triumvir.datasources.stock.username", Servers.stock().user());
    }

    /** Inserts into both databases. */
    void place(int number) {
        orders.update("insert into orders values (?)", number);
        stock.update("insert into stock values (?)", number);
    }

    Triumvir triumvir() {
        return context.getBean(Triumvir.class);
    }

    MeterRegistry meters() {
        return context.getBean(MeterRegistry.class);
    }

    /** Reads a property of what the actuator answers for {@code /health/triumvir}. */
    Object health(String property) {
        return new SpelExpressionParser()
                .parseExpression("healthForPath('triumvir')." + property)
                .getValue(context.getBean("healthEndpoint"));
    }

    @Override
    public void close() {
        context.close();
    }

    static final class Builder {
        final Map<String, Object> settings = new HashMap<>();
        private final List<Class<?>> sources = new ArrayList<>(List.of(Application.class));
        private final List<Library> unused = new ArrayList<>(List.of(Library.values()));
        private ClassLoader loader = Shop.class.getClassLoader();
        private ApplicationContextInitializer<ConfigurableApplicationContext> initializer = context -> {};

        Builder set(String name, Object value) {
            settings.put(name, value.toString());
            return this;
        }

        Builder unset(String prefix) {
            settings.keySet().removeIf(name -> name.startsWith(prefix));
            return this;
        }

        Builder with(Class<?> configuration) {
            sources.add(configuration);
            return this;
        }

        Builder with(Library library) {
            unused.remove(library);
            return this;
        }

        Builder loader(ClassLoader classes) {
            loader = classes;
            return this;
        }

        Builder initializer(ApplicationContextInitializer<ConfigurableApplicationContext> first) {
            initializer = first;
            return this;
        }

        ConfigurableApplicationContext run() {
            assertThat(SpringBootVersion.getVersion()).startsWith(System.getProperty("boot.major", "4"));
            set("spring.autoconfigure.exclude", String.join(",", unused.stream().map(it -> it.classes).toList()));
            return new SpringApplicationBuilder(sources.toArray(Class<?>[]::new))
                    .resourceLoader(new DefaultResourceLoader(loader))
                    .properties(settings)
                    .initializers(initializer)
                    .run();
        }

        /** Returns when all resources are scanned. */
        Shop start() {
            Shop shop = new Shop(with(Templates.class).run());
            Await.until("health", () -> shop.triumvir().status().isHealthy());
            return shop;
        }
    }

    @EnableAutoConfiguration
    static class Application {
        @Bean
        Transactions transactions() {
            return new Transactions();
        }
    }

    record Templates(JdbcTemplate orders, @Qualifier("stock") JdbcTemplate stock) {}

    static class Transactions {
        @Transactional
        public void required(Runnable work) {
            work.run();
        }

        @Transactional(propagation = Propagation.REQUIRES_NEW)
        public void requiresNew(Runnable work) {
            work.run();
        }

        @Transactional(propagation = Propagation.NOT_SUPPORTED)
        public void notSupported(Runnable work) {
            work.run();
        }

        @Transactional(timeout = 1)
        public void withinOneSecond(Runnable work) {
            work.run();
        }
    }

    /** The application's own error. */
    static final class Cancelled extends RuntimeException {
        private static final long serialVersionUID = 1;
    }
}
