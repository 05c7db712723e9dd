package dev.triumvir.spring;

import static dev.triumvir.spring.Servers.having;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import com.zaxxer.hikari.HikariDataSource;
import dev.triumvir.spring.Shop.Cancelled;
import dev.triumvir.spring.internal.guard.ConnectionFactoryKind;
import dev.triumvir.spring.internal.support.SetupException;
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
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.boot.jdbc.XADataSourceWrapper;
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
import org.springframework.util.function.ThrowingConsumer;

/** Work without XA is refused, at the start or before it writes, unless the application lists it and names it. */
class WithoutXaTest {
    static final String TEMPLATES_OF_BOOT = "jdbcClient,jdbcTemplate,namedParameterJdbcTemplate";

    private static final String INSERT = "insert into orders values (?)";
    private static final String COUNT = "select count(*) from orders";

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
        Shop.Builder builder = Shop.builder().with(OwnPool.class).set("triumvir.non-xa-beans", "reports");
        assertThat(refused(builder)).containsExactly(TEMPLATES_OF_BOOT.split(",", -1));
        try (ConfigurableApplicationContext context =
                builder.set("triumvir.non-xa-beans", "reports," + TEMPLATES_OF_BOOT).run()) {
            Shop.Transactions transactions = context.getBean(Shop.Transactions.class);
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

    record StockUser(@Qualifier("stock") JdbcTemplate stock) {}

    @Test
    @Tag("long")
    void orIfThoseWithXaAreInjectedByName() throws SQLException {
        Shop.Builder builder = Shop.builder()
                .unset("spring.datasource")
                .with(OwnPool.class)
                .with(Users.class)
                .set("triumvir.non-xa-beans", "reports");
        assertThat(refused(builder)).contains("takesAny");
        try (ConfigurableApplicationContext context = builder.with(StockUser.class).run()) {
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
    void aListedConnectionFactoryDoesNotReplaceThatOfBoot() {
        Shop.Builder builder = Shop.builder()
                .with(Shop.Library.CLASSIC)
                .with(OwnBroker.class)
                .set("spring.activemq.broker-url", Servers.classic().url())
                .set("triumvir.non-xa-beans", "audit,jmsListenerContainerFactory");
        assertThat(refused(builder)).containsExactly("sender");
    }

    @Test
    @Tag("long")
    void aTemplateOverAListedPoolDoesNotReplaceThatOfBoot() {
        Shop.Builder builder = Shop.builder()
                .with(AsAdvised.class)
                .with(OwnTemplate.class)
                .with(Shop.Templates.class)
                .set("triumvir.non-xa-beans", "reports,late,reportsTemplate");
        assertThat(refused(builder)).containsExactly("shop.Templates");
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
                shop.transactions.required(() -> new JdbcTemplate(source).queryForList(COUNT));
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
        final DataSource pool = plain();
    }

    static class Constant {
        static final List<DataSource> POOLS = List.of(plain());
    }

    static class BehindTemplate {
        final JdbcTemplate template = new JdbcTemplate(plain());
    }

    record Tenant(int number, DataSource pool) {}

    static class Lender {
        final Map<String, List<Tenant>> tenants = Map.of("first", List.of(new Tenant(1, plain())));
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
        Supplier<DataSource> service() {
            Map<String, List<DataSource>> pools = Map.of("tenant", List.of(hikari()));
            return () -> pools.get("tenant").get(0);
        }

        @Bean
        Tenant tenant() {
            return new Tenant(1, hikari());
        }

        @Bean
        Callable<Connection> opener() {
            return plain()::getConnection;
        }

        @Bean
        Constant constant() {
            return new Constant();
        }

        /** Writes go through XA, and reads to a replica. */
        @Bean(defaultCandidate = false)
        DataSource withReplica(DataSource orders) {
            LazyConnectionDataSourceProxy proxy = new LazyConnectionDataSourceProxy(orders);
            proxy.setReadOnlyDataSource(plain());
            return proxy;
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
    void whatBeansHoldStopsTheStartUnlessItIsListed() throws SQLException {
        String holders = "template,overTheDriver,service,tenant,opener,constant,withReplica,direct,behindTemplate,"
                + "lender,sender,unit,unitWithUrl";
        Shop.Builder builder = Shop.builder().with(Holders.class);
        assertThat(refused(builder)).containsExactlyInAnyOrder(holders.split(",", -1));

        try (Shop shop = builder.set("triumvir.non-xa-beans", holders).start()) {
            shop.transactions.required(
                    () -> shop.context.getBean("template", JdbcTemplate.class).update(INSERT, number));
            assertThat(having(number)).containsExactly("orders");
        }
    }

    @Test
    void theErrorSaysWhatABeanHoldsAndWhatToDo() {
        assertThatThrownBy(() -> Shop.builder().with(Direct.class).run().close())
                .isInstanceOf(SetupException.class)
                .hasMessageContainingAll(
                        "withoutXaTest.Direct: It holds a " + DriverManagerDataSource.class.getName(),
                        "XADataSourceWrapper.wrapDataSource",
                        "list its name in triumvir.non-xa-beans");
    }

    /** A driver is wrapped during the start. No search finds the template over it. */
    static class HiddenTemplate {
        @Bean
        ThreadLocal<JdbcTemplate> hidden(XADataSourceWrapper wrapper) throws Exception {
            JdbcTemplate template = new Holders().overTheDriver(wrapper);
            return ThreadLocal.withInitial(() -> template);
        }
    }

    @Test
    void whatAppearsAfterTheStartOnlyReadsInATransaction() throws Exception {
        try (Shop shop = Shop.builder().with(HiddenTemplate.class).start()) {
            Holders late = new Holders();
            onlyReads(shop, late.template()::execute);

            for (LocalContainerEntityManagerFactoryBean unit : List.of(late.unit(), late.unitWithUrl())) {
                unit.afterPropertiesSet();
                try (EntityManagerFactory factory = unit.getObject()) {
                    EntityManager entities = SharedEntityManagerCreator.createSharedEntityManager(factory);
                    shop.transactions.required(() -> entities.find(Order.class, number));
                    assertThatThrownBy(() -> shop.transactions.required(() -> entities.persist(new Order(number))))
                            .hasStackTraceContaining("read-only transaction");
                }
            }
            var overTheDriver = (JdbcTemplate) shop.context.getBean("hidden", ThreadLocal.class).get();
            shop.transactions.required(() -> overTheDriver.queryForList("select * from stock"));
            PrivatePoolTest.refused(shop, () -> overTheDriver.update("insert into stock values (?)", number));
            assertThatThrownBy(() -> shop.transactions.required(() -> {
                        new JdbcTemplate(late.withReplica(shop.orders.getDataSource())).update(INSERT, number);
                        throw new Cancelled();
                    }))
                    .isInstanceOf(Cancelled.class);
            assertThat(having(number)).isEmpty();

            onlyBrowses(shop, late.sender());
        }
    }

    private static void onlyReads(Shop shop, ThrowingConsumer<String> database) throws SQLException {
        int number = Servers.nextNumber();
        String insert = "insert into orders values (" + number + ")";
        shop.transactions.required(() -> database.accept(COUNT));
        PrivatePoolTest.refused(shop, () -> database.accept(insert));
        assertThat(having(number)).isEmpty();
        database.accept(insert);
        assertThat(having(number)).containsExactly("orders");
    }

    private static void onlyBrowses(Shop shop, JmsTemplate template) throws Exception {
        String queue = "plain" + Servers.nextNumber();
        template.convertAndSend(queue, "outside");
        shop.transactions.required(() -> {
            Boolean hasMessage = template.browse(queue, (session, all) -> all.getEnumeration().hasMoreElements());
            assertThat(hasMessage).isTrue();
            shop.transactions.notSupported(() -> template.convertAndSend(queue, "suspended"));
        });
        for (Runnable write : List.<Runnable>of(
                () -> template.convertAndSend(queue, "never"),
                () -> template.receive(queue),
                () -> template.browse(queue, (session, browser) -> {
                    session.createProducer(browser.getQueue()).send(session.createTextMessage("never"));
                    return null;
                }))) {
            assertThatThrownBy(() -> shop.transactions.required(write))
                    .isInstanceOf(InvalidDataAccessApiUsageException.class);
        }
        assertThat(Servers.classic().drain(queue)).containsExactly("outside", "suspended");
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
    void hibernateOnlyReadsOnceItsRouterHasAPoolWithoutXa() throws SQLException {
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
                    .hasStackTraceContaining("read-only transaction");
            assertThatThrownBy(() -> shop.transactions.required(() -> {
                        entities.persist(new Order(number));
                        entities.flush();
                    }))
                    .hasStackTraceContaining("read-only transaction");
            shop.transactions.required(() -> assertThat(entities.find(Order.class, number)).isNull());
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
    void aListenerWhoseFieldsCannotBeReadStopsTheStart() {
        assertThatThrownBy(() -> ConnectionFactoryKind.fieldsFit(new Object(), factory -> false))
                .isInstanceOf(SetupException.class);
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
