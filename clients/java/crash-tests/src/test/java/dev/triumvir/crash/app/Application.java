package dev.triumvir.crash.app;

import dev.triumvir.xa.Triumvir;
import jakarta.jms.ConnectionFactory;
import jakarta.jms.XAConnectionFactory;
import java.util.List;
import java.util.Map;
import javax.sql.DataSource;
import org.apache.activemq.ActiveMQXAConnectionFactory;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.jms.XAConnectionFactoryWrapper;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jms.annotation.EnableJms;
import org.springframework.jms.annotation.JmsListener;
import org.springframework.jms.config.DefaultJmsListenerContainerFactory;
import org.springframework.jms.core.JmsTemplate;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.annotation.Transactional;

/** Each order from either broker adds a row to every database, and a message to both brokers. Nothing is idempotent. */
@Configuration(proxyBeanMethods = false)
@EnableAutoConfiguration
@EnableJms
public class Application {
    public static void main(String[] arguments) {
        Steps.watch(SpringApplication.run(Application.class, arguments).getBean(Triumvir.class));
        System.out.println("## ready");
    }

    @Bean
    ConnectionFactory classic(XAConnectionFactoryWrapper xa, @Value("${shop.classic}") String url) throws Exception {
        var factory = new ActiveMQXAConnectionFactory(url + "?jms.prefetchPolicy.all=0");
        return xa.wrapConnectionFactory(Steps.observe(XAConnectionFactory.class, factory));
    }

    @Bean
    ConnectionFactory artemis(XAConnectionFactoryWrapper xa, @Value("${shop.artemis}") String url) throws Exception {
        var factory =
                new org.apache.activemq.artemis.jms.client.ActiveMQXAConnectionFactory(url + "?consumerWindowSize=0");
        return xa.wrapConnectionFactory(Steps.observe(XAConnectionFactory.class, factory));
    }

    @Bean
    DefaultJmsListenerContainerFactory fromClassic(
            @Qualifier("classic") ConnectionFactory broker, PlatformTransactionManager manager) {
        return listeners(broker, manager);
    }

    @Bean
    DefaultJmsListenerContainerFactory fromArtemis(
            @Qualifier("artemis") ConnectionFactory broker, PlatformTransactionManager manager) {
        return listeners(broker, manager);
    }

    private static DefaultJmsListenerContainerFactory listeners(
            ConnectionFactory broker, PlatformTransactionManager manager) {
        var listeners = new DefaultJmsListenerContainerFactory();
        listeners.setConnectionFactory(broker);
        listeners.setTransactionManager(manager);
        listeners.setRecoveryInterval(1_000L);
        return listeners;
    }

    @Bean
    Orders orders(
            ListableBeanFactory beans,
            List<ConnectionFactory> brokers,
            Triumvir triumvir,
            @Value("${shop.name}") String shop) {
        List<JmsTemplate> senders = brokers.stream().map(JmsTemplate::new).toList();
        List<JdbcTemplate> databases = beans.getBeansOfType(DataSource.class).values().stream()
                .map(JdbcTemplate::new)
                .toList();
        return new Orders(databases, senders, triumvir, shop);
    }

    /** Orders from Artemis also have a part for a participant, so that both kinds of commit request are covered. */
    static class Orders {
        private final List<JdbcTemplate> databases;
        private final List<JmsTemplate> brokers;
        private final Triumvir triumvir;
        private final String shop;

        Orders(List<JdbcTemplate> databases, List<JmsTemplate> brokers, Triumvir triumvir, String shop) {
            this.databases = databases;
            this.brokers = brokers;
            this.triumvir = triumvir;
            this.shop = shop;
        }

        @JmsListener(destination = "${shop.name}.in", containerFactory = "fromClassic", concurrency = "${shop.threads}")
        @Transactional
        public void fromClassic(String order) {
            write(Steps.begin(order));
            Steps.reach("worked");
        }

        @JmsListener(destination = "${shop.name}.in", containerFactory = "fromArtemis", concurrency = "${shop.threads}")
        @Transactional
        public void fromArtemis(String order) {
            String attempt = Steps.begin(order);
            write(attempt);
            Map<String, ?> put = Map.of("put", Map.of("key", shop + "/" + attempt, "value", "x"));
            triumvir.add("keys", Map.of("operations", List.of(put)));
            Steps.reach("worked");
        }

        private void write(String attempt) {
            databases.forEach(database -> database.update("insert into attempts values (?)", attempt));
            brokers.forEach(broker -> broker.convertAndSend(shop + ".out", attempt));
        }
    }
}
