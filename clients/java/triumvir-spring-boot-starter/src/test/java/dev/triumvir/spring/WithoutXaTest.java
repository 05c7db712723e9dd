package dev.triumvir.spring;

import static dev.triumvir.spring.Servers.having;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import com.zaxxer.hikari.HikariDataSource;
import dev.triumvir.spring.Shop.Cancelled;
import jakarta.jms.ConnectionFactory;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.function.Supplier;
import javax.sql.DataSource;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.boot.jdbc.XADataSourceWrapper;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Lazy;
import org.springframework.context.annotation.Primary;
import org.springframework.dao.InvalidDataAccessApiUsageException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.jdbc.datasource.AbstractDataSource;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;
import org.springframework.jms.core.JmsTemplate;
import org.springframework.orm.jpa.LocalContainerEntityManagerFactoryBean;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.orm.jpa.vendor.HibernateJpaVendorAdapter;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Work without XA is refused, at the start or before it is done, unless the application lists it and names it. */
class WithoutXaTest {
    private static final String INSERT = "insert into orders values (?)";

    private final int number = Servers.nextNumber();

    static class OwnPool {
        @Bean
        DataSource reports() {
            return hikari();
        }
    }

    static class Users {
        @Autowired
        ObjectProvider<JdbcClient> client;

        @Bean
        Supplier<DataSource> takesAny(DataSource any) {
            return () -> any;
        }

        @Bean
        Supplier<DataSource> namesIt(DataSource reports) {
            return () -> reports;
        }
    }

    @Test
    void aListedPoolDoesNotSilentlyReplaceTheDataSourceOfBoot() {
        Shop.Builder builder = Shop.builder()
                .with(Shop.Library.HIBERNATE)
                .with(OwnPool.class)
                .with(Users.class)
                .with(Shop.Templates.class)
                .set("triumvir.non-xa-beans", "reports");
        assertThat(refused(builder))
                .containsExactlyInAnyOrder("entityManagerFactory", "takesAny", "withoutXaTest.Users", "shop.Templates");
    }

    @Test
    void aListedPoolWorksUnderItsNameButNotThroughTheTemplateOfBoot() throws SQLException {
        try (ConfigurableApplicationContext context = Shop.builder()
                .with(OwnPool.class)
                .set("triumvir.non-xa-beans", "reports")
                .run()) {
            Shop.Transactions transactions = context.getBean(Shop.Transactions.class);
            assertThatThrownBy(() -> transactions.required(
                            () -> context.getBean(JdbcTemplate.class).update(INSERT, number)))
                    .isInstanceOf(InvalidDataAccessApiUsageException.class);
            assertThat(having(number)).isEmpty();
            transactions.required(
                    () -> new JdbcTemplate(context.getBean("reports", DataSource.class)).update(INSERT, number));
            assertThat(having(number)).containsExactly("orders");
        }
    }

    @Test
    void aListedPoolMayBeTheDefaultIfNoDataSourceWithXaIsConfigured() throws SQLException {
        try (ConfigurableApplicationContext context = Shop.builder()
                .unset("spring.datasource")
                .unset("triumvir.datasources")
                .with(OwnPool.class)
                .with(Users.class)
                .set("triumvir.non-xa-beans", "reports")
                .run()) {
            context.getBean(Shop.Transactions.class)
                    .required(() -> context.getBean(JdbcTemplate.class).update(INSERT, number));
            assertThat(having(number)).containsExactly("orders");
        }
    }

    static class OwnTemplate {
        @Bean
        JdbcTemplate reportsTemplate(@Qualifier("reports") DataSource reports) {
            return new JdbcTemplate(reports);
        }
    }

    static class OwnBroker {
        @Bean
        ConnectionFactory audit() {
            return Servers.classic().connectionFactory();
        }

        @Bean
        Supplier<JmsTemplate> sender(JmsTemplate jmsTemplate) {
            return () -> jmsTemplate;
        }
    }

    @Test
    @Tag("long")
    void neitherDoesATemplateOverItNorAListedConnectionFactory() {
        Shop.Builder builder = Shop.builder()
                .with(Shop.Library.CLASSIC)
                .with(AsAdvised.class)
                .with(OwnTemplate.class)
                .with(OwnBroker.class)
                .with(Shop.Templates.class)
                .set("spring.activemq.broker-url", Servers.classic().url())
                .set("triumvir.non-xa-beans", "reports,late,audit,jmsListenerContainerFactory");
        assertThat(refused(builder)).containsExactlyInAnyOrder("sender", "shop.Templates");
    }

    static class AsAdvised {
        @Bean(defaultCandidate = false)
        DataSource reports() {
            return hikari();
        }

        @Lazy
        @Bean(defaultCandidate = false)
        DataSource late() {
            return plain();
        }
    }

    @Test
    void atRunTimeOnlyListedSourcesWorkOutsideTheTransaction() throws SQLException {
        try (Shop shop = Shop.builder()
                        .with(AsAdvised.class)
                        .set("triumvir.non-xa-beans", "reports,late")
                        .start();
                HikariDataSource stray = hikari()) {
            DataSource reports = shop.context.getBean("reports", DataSource.class);
            DataSource late = shop.context.getBean("late", DataSource.class);
            for (DataSource listed : List.of(reports, late, new LazyConnectionDataSourceProxy(reports))) {
                int kept = Servers.nextNumber();
                assertThatThrownBy(() -> shop.transactions.required(() -> {
                            shop.place(number);
                            new JdbcTemplate(listed).update(INSERT, kept);
                            throw new Cancelled();
                        }))
                        .isInstanceOf(Cancelled.class);
                assertThat(having(kept)).containsExactly("orders");
            }

            Switch router = new Switch();
            router.target.set(stray);
            for (DataSource source : List.of(stray, new LazyConnectionDataSourceProxy(stray), router)) {
                assertThatThrownBy(() -> shop.transactions.required(() -> {
                            shop.stock.update("insert into stock values (?)", number);
                            new JdbcTemplate(source).update(INSERT, number);
                        }))
                        .hasMessageContaining("read-only");
            }
            assertThat(having(number)).isEmpty();
            assertThat(stray.getHikariPoolMXBean().getActiveConnections()).isZero();

            router.target.set(shop.orders.getDataSource());
            shop.transactions.required(() -> {
                new JdbcTemplate(new LazyConnectionDataSourceProxy(router)).update(INSERT, number);
                shop.transactions.notSupported(() -> new JdbcTemplate(stray).execute("select 1"));
            });
            assertThat(having(number)).containsExactly("orders");
            assertThat(TransactionSynchronizationManager.getResourceMap()).isEmpty();
        }
    }

    static class Direct {
        private final DataSource pool = plain();
        final JdbcTemplate template = new JdbcTemplate(pool);

        Connection open() throws SQLException {
            return pool.getConnection();
        }
    }

    static class BehindTemplate {
        private final JdbcTemplate template = new JdbcTemplate(plain());

        Callable<Connection> opener() {
            return template.getDataSource()::getConnection;
        }
    }

    static class Lender {
        final DataSource pool = plain();
        final JdbcTemplate template = new JdbcTemplate(pool);
    }

    static class Holders {
        @Bean(defaultCandidate = false)
        JdbcTemplate template() {
            return new JdbcTemplate(new LazyConnectionDataSourceProxy(plain()));
        }

        @Bean(defaultCandidate = false)
        JdbcTemplate overTheDriver(XADataSourceWrapper wrapper) throws Exception {
            var driver = Servers.stock().xaDataSource("stock");
            wrapper.wrapDataSource(driver);
            return new JdbcTemplate((DataSource) driver);
        }

        @Bean
        Supplier<Object> service() {
            Map<String, List<DataSource>> pools = Map.of("tenant", List.of(hikari()));
            return () -> pools;
        }

        @Bean
        Direct direct() {
            return new Direct();
        }

        @Bean
        BehindTemplate behindTemplate() {
            return new BehindTemplate();
        }

        @Bean
        Lender lender() {
            return new Lender();
        }

        @Bean(defaultCandidate = false)
        JmsTemplate sender() {
            return new JmsTemplate(Servers.classic().connectionFactory());
        }

        @Bean
        LocalContainerEntityManagerFactoryBean unit() {
            LocalContainerEntityManagerFactoryBean factory = jtaUnit(Map.of());
            factory.setJtaDataSource(plain());
            return factory;
        }

        @Bean
        LocalContainerEntityManagerFactoryBean unitWithUrl() {
            return jtaUnit(Map.of(
                    "jakarta.persistence.jdbc.url", Servers.orders().url("orders"),
                    "jakarta.persistence.jdbc.user", Servers.orders().user()));
        }

        @Bean
        LocalContainerEntityManagerFactoryBean goodUnit(DataSource orders) {
            LocalContainerEntityManagerFactoryBean factory = jtaUnit(Map.of());
            factory.setDataSource(orders);
            return factory;
        }

        private static LocalContainerEntityManagerFactoryBean jtaUnit(Map<String, ?> properties) {
            LocalContainerEntityManagerFactoryBean factory = new LocalContainerEntityManagerFactoryBean();
            factory.setPackagesToScan(Order.class.getPackageName());
            factory.setJpaVendorAdapter(new HibernateJpaVendorAdapter());
            factory.setJpaPropertyMap(properties);
            factory.setJpaPropertyMap(Map.of(
                    "jakarta.persistence.transactionType", "JTA", "hibernate.transaction.jta.platform", "JBossTS"));
            return factory;
        }
    }

    @Test
    void whatBeansHoldIsRefusedAtTheStartUnlessItIsListedOrSeenAtRunTime() throws SQLException {
        Shop.Builder builder = Shop.builder().with(Holders.class);
        List<String> names = refused(builder);
        assertThat(names)
                .containsExactlyInAnyOrder("service", "direct", "behindTemplate", "lender", "unit", "unitWithUrl");
        try (Shop shop = builder.set("triumvir.non-xa-beans", "template," + String.join(",", names)).start()) {
            JdbcTemplate overTheDriver = shop.context.getBean("overTheDriver", JdbcTemplate.class);
            assertThatThrownBy(() -> shop.transactions.required(
                            () -> overTheDriver.update("insert into stock values (?)", number)))
                    .hasMessageContaining("READ ONLY");
            JmsTemplate sender = shop.context.getBean("sender", JmsTemplate.class);
            assertThatThrownBy(() -> shop.transactions.required(() -> sender.convertAndSend("never", "sent")))
                    .isInstanceOf(InvalidDataAccessApiUsageException.class);
            shop.transactions.required(
                    () -> shop.context.getBean("template", JdbcTemplate.class).update(INSERT, number));
            assertThat(having(number)).containsExactly("orders");
        }
    }

    static class GrowingRouter {
        @Bean
        AbstractRoutingDataSource router(XADataSourceWrapper wrapper) throws Exception {
            AbstractRoutingDataSource router = new AbstractRoutingDataSource() {
                @Override
                protected Object determineCurrentLookupKey() {
                    return "tenant";
                }
            };
            DataSource pool = wrapper.wrapDataSource(Servers.orders().xaDataSource("orders"));
            router.setTargetDataSources(Map.of("tenant", pool));
            return router;
        }
    }

    @Test
    @Tag("long")
    void hibernateIsRefusedOnceItsRouterHasAPoolWithoutXa() throws SQLException {
        try (Shop shop = Shop.builder().with(Shop.Library.HIBERNATE).with(GrowingRouter.class).start()) {
            EntityManager entities = SharedEntityManagerCreator.createSharedEntityManager(
                    shop.context.getBean(EntityManagerFactory.class));
            shop.transactions.required(() -> entities.persist(new Order(Servers.nextNumber())));
            AbstractRoutingDataSource router = shop.context.getBean(AbstractRoutingDataSource.class);
            assertThatThrownBy(() -> shop.transactions.required(() -> {
                        entities.persist(new Order(number));
                        router.setTargetDataSources(Map.of("tenant", plain()));
                        router.initialize();
                    }))
                    .isInstanceOf(InvalidDataAccessApiUsageException.class);
            assertThatThrownBy(() -> shop.transactions.required(() -> {
                        entities.persist(new Order(number));
                        entities.flush();
                    }))
                    .isInstanceOf(InvalidDataAccessApiUsageException.class);
            assertThat(having(number)).isEmpty();
        }
    }

    /** Writes go through XA, and reads to a replica. */
    static class ListedRouter {
        @Bean
        @Primary
        DataSource router(XADataSourceWrapper wrapper) throws Exception {
            LazyConnectionDataSourceProxy router =
                    new LazyConnectionDataSourceProxy(wrapper.wrapDataSource(Servers.orders().xaDataSource("orders")));
            router.setReadOnlyDataSource(plain());
            return router;
        }
    }

    @Test
    @Tag("long")
    void aListedRouterThatEnlistsMayBeTheDefault() throws SQLException {
        try (Shop shop = Shop.builder()
                .with(ListedRouter.class)
                .set("triumvir.non-xa-beans", "router")
                .start()) {
            shop.transactions.required(() -> shop.place(number));
            assertThat(having(number)).hasSize(2);
        }
    }

    static class OwnManager {
        @Bean
        DataSourceTransactionManager transactionManager(DataSource orders) {
            return new DataSourceTransactionManager(orders);
        }
    }

    @Test
    @Tag("long")
    void aListedManagerDoesNotReplaceTheDistributedOne() {
        assertThatThrownBy(() -> Shop.builder()
                        .with(OwnManager.class)
                        .set("triumvir.non-xa-beans", "transactionManager")
                        .run()
                        .close())
                .hasMessageContaining("no transaction would be distributed");
    }

    @Test
    @ExtendWith(OutputCaptureExtension.class)
    void aListenerWhoseFieldsCannotBeReadIsAWarning(CapturedOutput output) {
        assertThat(JmsConfiguration.fieldsFit(new Object(), factory -> false)).isTrue();
        assertThat(output.getAll()).contains("it is not checked");
    }

    /** A router whose target no search can find. */
    private static final class Switch extends AbstractDataSource {
        @SuppressWarnings("ThreadLocalUsage")
        final ThreadLocal<DataSource> target = new ThreadLocal<>();

        @Override
        public Connection getConnection() throws SQLException {
            return target.get().getConnection();
        }

        @Override
        public Connection getConnection(String user, String password) throws SQLException {
            return getConnection();
        }
    }

    private static List<String> refused(Shop.Builder builder) {
        String problem = assertThatThrownBy(() -> builder.run().close())
                .isInstanceOf(SetupException.class)
                .actual()
                .getMessage();
        return List.of(problem.substring(problem.indexOf(": ") + 2, problem.indexOf(". ")).split(", "));
    }

    private static HikariDataSource hikari() {
        HikariDataSource pool = new HikariDataSource();
        pool.setJdbcUrl(Servers.orders().url("orders"));
        pool.setUsername(Servers.orders().user());
        pool.setMinimumIdle(0);
        return pool;
    }

    private static DataSource plain() {
        return new DriverManagerDataSource(Servers.orders().url("orders"), Servers.orders().user(), "");
    }
}
