package dev.triumvir.spring;

import static dev.triumvir.spring.Servers.having;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import dev.triumvir.junit.internal.Await;
import dev.triumvir.spring.Shop.Cancelled;
import dev.triumvir.xa.Status;
import dev.triumvir.xa.Triumvir;
import dev.triumvir.xa.internal.support.Proxies;
import jakarta.jms.ConnectionFactory;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicReference;
import java.util.stream.Stream;
import javax.sql.DataSource;
import javax.sql.XAConnection;
import javax.sql.XADataSource;
import javax.transaction.xa.XAResource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.jdbc.XADataSourceWrapper;
import org.springframework.boot.jms.XAConnectionFactoryWrapper;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.ConnectionCallback;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;
import org.springframework.jms.core.JmsTemplate;
import org.springframework.transaction.UnexpectedRollbackException;

/** The pools: several in one bean, those that come and go, their settings, and their end. */
class PoolsTest {
    private final int number = Servers.nextNumber();

    static class Routed {
        @Bean
        DataSource tenants(XADataSourceWrapper wrapper, @Value("${tenants}") String[] order) throws Exception {
            Map<Object, Object> targets = new HashMap<>();
            for (String tenant : order) {
                var server = tenant.equals("orders") ? Servers.orders() : Servers.stock();
                DataSource pool = wrapper.wrapDataSource(server.xaDataSource(tenant));
                targets.put(tenant, pool);
                if (tenant.equals("stock")) {
                    // As a migration would, before the other tenants are known.
                    new JdbcTemplate(pool).execute("select 1");
                }
            }
            AbstractRoutingDataSource router = new AbstractRoutingDataSource() {
                @Override
                protected Object determineCurrentLookupKey() {
                    return "orders";
                }
            };
            router.setTargetDataSources(targets);
            return router;
        }

        @Bean
        Brokers brokers(XAConnectionFactoryWrapper wrapper) throws Exception {
            return new Brokers(
                    wrapper.wrapConnectionFactory(Servers.classic().xaConnectionFactory()),
                    wrapper.wrapConnectionFactory(Servers.artemis().xaConnectionFactory()));
        }
    }

    record Brokers(ConnectionFactory classic, ConnectionFactory artemis) {}

    @Test
    void oneBeanWrapsSeveralResourcesWhoseNamesDoNotDependOnTheirOrder() throws Exception {
        Shop.Builder builder = Shop.builder().with(Routed.class);
        List<String> names;
        try (Shop shop = builder.set("tenants", "orders,stock").start()) {
            names = outsideNames(shop);
        }
        try (Shop shop = builder.set("tenants", "stock,orders").start()) {
            assertThat(outsideNames(shop)).hasSize(5).isEqualTo(names);
            Brokers brokers = shop.context.getBean(Brokers.class);
            shop.transactions.required(() -> {
                shop.place(number);
                new JmsTemplate(brokers.classic()).convertAndSend("routed", "first");
                new JmsTemplate(brokers.artemis()).convertAndSend("routed", "second");
            });
            assertThat(having(number)).hasSize(2);
            assertThat(Servers.classic().drain("routed")).containsExactly("first");
            assertThat(Servers.artemis().drain("routed")).containsExactly("second");
        }
    }

    static class Tenants {
        final AtomicReference<String> current = new AtomicReference<>();

        @Bean
        DataSource dataSource(TriumvirDataSources tenants) {
            return tenants.router(current::get);
        }
    }

    @Test
    void tenantsComeAndGoAndHealthAndMetersFollow() throws SQLException {
        try (Shop shop = Shop.builder().unset("spring.datasource").with(Tenants.class).start()) {
            TriumvirDataSources tenants = shop.context.getBean(TriumvirDataSources.class);
            shop.context.getBean(Tenants.class).current.set("acme");
            String url = Servers.orders().url("orders");
            assertThatThrownBy(() -> tenants.add("acme", "postgres://me:s3cr3t@127.0.0.1/db", null, null))
                    .isInstanceOf(IllegalArgumentException.class)
                    .hasMessageNotContaining("s3cr3t");
            assertThatThrownBy(() -> tenants.add("stock", url, null, null))
                    .isInstanceOf(IllegalArgumentException.class);
            assertThatThrownBy(() -> tenants.remove("stock")).isInstanceOf(IllegalArgumentException.class);

            for (int order : List.of(number, Servers.nextNumber())) {
                DataSource acme = tenants.add("acme", url, Servers.orders().user(), null);
                assertThatThrownBy(() -> shop.transactions.required(() -> {
                            shop.place(order);
                            throw new Cancelled();
                        }))
                        .isInstanceOf(Cancelled.class);
                shop.transactions.required(() -> shop.place(order));
                assertThat(having(order)).hasSize(2);
                assertThat(tenants.names()).containsExactly("acme");
                assertThat(shop.health("details['resources'].toString()")).asString().contains("acme@");
                assertThat(shop.meters().get("jdbc.connections.max").tag("name", "acme").gauge().value())
                        .isEqualTo(10);

                assertThat(tenants.remove("acme")).isTrue();
                assertThat(tenants.find("acme")).isEmpty();
                assertThat(shop.health("details['resources'].toString()")).asString().doesNotContain("acme");
                assertThat(shop.meters().find("jdbc.connections.max").tag("name", "acme").gauge()).isNull();
                assertThatThrownBy(acme::getConnection).hasMessageContaining("closed");
                assertThatThrownBy(() -> shop.place(order)).hasStackTraceContaining("with the name acme");
            }
        }
    }

    @Test
    void aTemplateDoesNotWriteToTheFormerTenant() throws SQLException {
        try (Shop shop = Shop.builder().unset("spring.datasource").with(Tenants.class).start()) {
            TriumvirDataSources tenants = shop.context.getBean(TriumvirDataSources.class);
            AtomicReference<String> current = shop.context.getBean(Tenants.class).current;
            for (String name : List.of("acme", "globex")) {
                tenants.add(name, Servers.orders().url("orders"), Servers.orders().user(), null);
            }
            Runnable change = () -> {
                current.set("acme");
                shop.place(number);
                current.set("globex");
                assertThatThrownBy(() -> shop.orders.execute("select 1")).hasMessageContainingAll("acme", "globex");
            };

            assertThatThrownBy(() -> shop.transactions.required(change))
                    .isInstanceOf(UnexpectedRollbackException.class);
            assertThat(having(number)).isEmpty();

            shop.transactions.required(() -> {
                current.set("acme");
                shop.orders.execute("select 1");
                current.set(null);
                shop.place(number);
                current.set("globex");
                shop.transactions.requiresNew(() -> shop.orders.execute("select 1"));
            });
            assertThat(having(number)).hasSize(2);
        }
    }

    @Test
    void aTemplateKeepsItsTenantWhileTheSupplierThrows() throws SQLException {
        try (Shop shop = Shop.builder().unset("spring.datasource").with(Tenants.class).start()) {
            TriumvirDataSources tenants = shop.context.getBean(TriumvirDataSources.class);
            tenants.add("acme", Servers.orders().url("orders"), Servers.orders().user(), null);
            var current = new AtomicReference<>("acme");
            var orders = new JdbcTemplate(tenants.router(() -> Objects.requireNonNull(current.get())));
            shop.transactions.required(() -> {
                orders.execute("select 1");
                current.set(null);
                orders.update("insert into orders values (?)", number);
            });
            assertThat(having(number)).hasSize(1);
        }
    }

    @Test
    void aStatementThatIsOlderThanTheTransactionIsRefused() throws SQLException {
        try (Shop shop = Shop.builder().start();
                Connection connection = shop.stock.getDataSource().getConnection();
                var statement = connection.prepareStatement("insert into stock values (" + number + ")")) {
            shop.transactions.required(() -> assertThatThrownBy(statement::execute).isInstanceOf(SQLException.class));
            assertThat(having(number)).isEmpty();
        }
    }

    @Test
    @ExtendWith(OutputCaptureExtension.class)
    void newConnectionsRunTheInitSqlAndALeakIsReported(CapturedOutput output) throws SQLException {
        try (Shop shop = Shop.builder()
                .set("triumvir.pool.init-sql", "set lock_timeout = '177s'")
                .set("triumvir.datasources.stock.init-sql", "set @shop = 'stock'")
                .set("triumvir.pool.leak-timeout", "50ms")
                .start()) {
            shop.transactions.required(() -> {
                assertThat(shop.orders.queryForObject("show lock_timeout", String.class)).isEqualTo("177s");
                assertThat(shop.stock.queryForObject("select @shop", String.class)).isEqualTo("stock");
            });
            try (Connection leaked = shop.orders.getDataSource().getConnection()) {
                Await.until("the warning", () -> output.getAll().contains("newConnectionsRunTheInitSql"));
                assertThat(leaked.isClosed()).isFalse();
            }
        }
    }

    @Test
    void theNextBorrowerGetsTheSchemaAndTheCatalogOfANewConnection() {
        try (Shop shop = Shop.builder()
                .set("triumvir.pool.max-size", 1)
                .set("triumvir.pool.init-sql", "set search_path = public, pg_catalog")
                .set("triumvir.datasources.stock.init-sql", "select 1")
                .start()) {
            String ofOrders = "select current_setting('search_path') || pg_backend_pid()";
            String ofStock = "select concat(database(), connection_id())";
            String orders = shop.orders.queryForObject(ofOrders, String.class);
            String stock = shop.stock.queryForObject(ofStock, String.class);
            ConnectionCallback<Void> move = connection -> {
                connection.setSchema("information_schema");
                connection.setCatalog("information_schema");
                return null;
            };
            Runnable moveBoth = () -> List.of(shop.orders, shop.stock).forEach(jdbc -> jdbc.execute(move));

            for (Runnable borrower : List.of(() -> shop.transactions.required(moveBoth), moveBoth)) {
                borrower.run();
                assertThat(shop.orders.queryForObject(ofOrders, String.class)).isEqualTo(orders);
                assertThat(shop.stock.queryForObject(ofStock, String.class)).isEqualTo(stock);
            }
        }
    }

    @Test
    void aFrozenDatabaseHoldsNoCallerInALogin() {
        try (Shop shop = Shop.builder()
                .set("triumvir.commit-timeout", "1s")
                .set("triumvir.pool.acquisition-timeout", "500ms")
                .start()) {
            TriumvirDataSources tenants = shop.context.getBean(TriumvirDataSources.class);
            var acme = new JdbcTemplate(
                    tenants.add("acme", Servers.orders().url("orders"), Servers.orders().user(), null));
            Servers.orders().pause();
            try {
                var caller =
                        CompletableFuture.runAsync(() -> acme.execute("select 1"), task -> new Thread(task).start());
                Await.until("the timeout", caller::isDone);
                assertThatThrownBy(caller::join).hasStackTraceContaining("has not answered a login");
            } finally {
                Servers.orders().resume();
            }
            Await.until("a login", () -> acme.queryForObject("select true", Boolean.class));
        }
    }

    /** Its first commit of a branch waits for the test. */
    static class SlowCommit {
        final CountDownLatch reached = new CountDownLatch(1);
        final CountDownLatch proceed = new CountDownLatch(1);
        final int last = Servers.nextNumber();

        @Bean
        DataSource slow(XADataSourceWrapper wrapper) throws Exception {
            XADataSource driver = Servers.orders().xaDataSource("orders");
            return wrapper.wrapDataSource((XADataSource) slowed(driver, XADataSource.class));
        }

        @Bean
        DisposableBean lastWords(JdbcTemplate orders, @Qualifier("stock") JdbcTemplate stock, Shop.Transactions it) {
            return () -> it.required(() -> {
                orders.update("insert into orders values (?)", last);
                stock.update("insert into stock values (?)", last);
            });
        }

        private Object slowed(Object target, Class<?> type) {
            return Proxies.of(
                    "slow",
                    (self, method, arguments) -> {
                        if (method.getName().equals("commit") && reached.getCount() > 0) {
                            reached.countDown();
                            proceed.await();
                        }
                        Object result = Proxies.forward(target, method, arguments);
                        Class<?> returned = method.getReturnType();
                        boolean leadsOn = returned == XAConnection.class || returned == XAResource.class;
                        return leadsOn ? slowed(result, returned) : result;
                    },
                    type);
        }
    }

    @Test
    void theShutdownLetsBeansFinishAndWaitsForACommitBeforeThePoolsClose() throws Exception {
        Shop shop = Shop.builder().with(SlowCommit.class).start();
        SlowCommit slow = shop.context.getBean(SlowCommit.class);
        CompletableFuture<Void> commit = CompletableFuture.runAsync(
                () -> shop.transactions.required(() -> shop.place(number)), task -> new Thread(task).start());
        slow.reached.await();
        Thread closer = new Thread(shop::close);
        closer.start();
        Await.until("the wait for the commit", () -> !closer.isAlive() || isDraining(closer));
        try (Connection open = shop.orders.getDataSource().getConnection()) {
            assertThat(open.isClosed()).isFalse();
        } finally {
            slow.proceed.countDown();
        }
        commit.get();
        closer.join();
        assertThat(having(number)).hasSize(2);
        assertThat(having(slow.last)).hasSize(2);
        assertThat(Servers.orders().prepared("orders")).isEmpty();
        assertThatThrownBy(shop.orders.getDataSource()::getConnection).hasMessageContaining("closed");
    }

    private static boolean isDraining(Thread thread) {
        return Stream.of(thread.getStackTrace())
                .anyMatch(frame -> frame.getClassName().equals(Triumvir.class.getName())
                        && frame.getMethodName().equals("drain"));
    }

    private static List<String> outsideNames(Shop shop) {
        return shop.triumvir().status().resources().stream()
                .map(Status.Resource::outsideName)
                .map(name -> name.orElseThrow())
                .sorted()
                .toList();
    }
}
