package dev.triumvir.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import com.zaxxer.hikari.HikariDataSource;
import dev.triumvir.junit.internal.Await;
import dev.triumvir.servers.Replicated;
import dev.triumvir.xa.Outbox;
import io.micrometer.tracing.ScopedSpan;
import io.micrometer.tracing.Tracer;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import java.sql.SQLException;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.FutureTask;
import java.util.function.IntConsumer;
import javax.sql.DataSource;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.dao.DataAccessResourceFailureException;
import org.springframework.dao.DuplicateKeyException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.event.TransactionPhase;
import org.springframework.transaction.event.TransactionalEventListener;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/** The outbox in Spring's transactions, with and without JTA. */
class OutboxBeanTest {
    /** Each row has the orders that its transaction had written before. */
    private static final String TABLE = """
            create function written() returns int[] language sql as 'select array_agg(id) from orders';
            create table triumvir_outbox (at text, part text, written int[] default written(), not_before timestamptz)""";

    private final String at = "events" + Servers.nextNumber();

    @BeforeAll
    static void createTables() throws SQLException {
        Servers.orders().execute("orders", TABLE);
        Servers.stock().execute("stock", "create table triumvir_outbox (at text, part text)");
    }

    @Test
    void itJoinsATransactionOfJta() throws Exception {
        try (Shop shop = Shop.builder().with(Shop.Library.HIBERNATE).start()) {
            commitAndRollBack(shop.context, withJpa(shop.context));
            Outbox stock = Outbox.to(new OutboxWriter(shop.stock.getDataSource()));
            rollBack(shop.context, () -> stock.publish(at, "stock", "rolled back"));
            shop.transactions.required(() -> {
                shop.place(Servers.nextNumber());
                stock.publish(at, "stock", "committed");
            });
        }
        assertThat(Servers.stock().query("stock", "select part from triumvir_outbox where at = '" + at + "'"))
                .singleElement()
                .asString()
                .contains("committed");
    }

    @Test
    void withJpaItNeedsNeitherJtaNorACluster() throws Exception {
        try (ConfigurableApplicationContext context = onlyOutbox()
                .set("spring.datasource.hikari.auto-commit", false)
                .with(Shop.Library.HIBERNATE)
                .with(OperationsTest.Traces.class)
                .run()) {
            assertThat(context.getBean(PlatformTransactionManager.class)).isInstanceOf(JpaTransactionManager.class);
            ScopedSpan span = context.getBean(Tracer.class).startScopedSpan("request");
            commitAndRollBack(context, withJpa(context));
            span.end();
            assertThat(parts("true")).allMatch(part -> part.contains(span.context().spanId()));
        }
    }

    @Test
    void withJdbcItNeedsNeitherJtaNorACluster() throws Exception {
        try (ConfigurableApplicationContext context = onlyOutbox().run();
                HikariDataSource other = new HikariDataSource()) {
            DataSource source = context.getBean(DataSource.class);
            assertThat(source).isInstanceOf(HikariDataSource.class);
            commitAndRollBack(context, id -> new JdbcTemplate(source).update("insert into orders values (?)", id));
            Outbox proxied = Outbox.to(new OutboxWriter(new TransactionAwareDataSourceProxy(source)));
            context.getBean(Shop.Transactions.class).required(() -> proxied.publish(at, "orders", "proxied"));
            assertThat(parts("true")).hasSize(3);

            // Its row would be lost.
            other.setJdbcUrl(Servers.stock().url("stock"));
            other.setUsername(Servers.stock().user());
            other.setMaximumPoolSize(1);
            other.setAutoCommit(false);
            refused(context, () -> Outbox.to(new OutboxWriter(other)).start("order", "1", null));
            refused(context, () -> {
                new JdbcTemplate(other).queryForList("select 1");
                Outbox.to(new OutboxWriter(other)).start("order", "1", null);
            });
        }
    }

    @Test
    void aRowWithATimeFollowsItsTransaction() throws Exception {
        try (ConfigurableApplicationContext context = onlyOutbox().run()) {
            Outbox later = context.getBean(Outbox.class).notBefore(Instant.parse("2035-01-02T03:04:05Z"));
            rollBack(context, () -> later.publish(at, "orders", "rolled back"));
            context.getBean(Shop.Transactions.class).required(() -> later.publish(at, "orders", "committed"));
        }
        assertThat(parts("not_before = '2035-01-02T03:04:05Z'")).singleElement().asString().contains("committed");
    }

    @Test
    void aListedPoolWithoutXaTakesRowsOnlyOutsideATransaction() throws Exception {
        try (ConfigurableApplicationContext context = Shop.builder()
                .with(WithoutXaTest.OwnPool.class)
                .set("triumvir.non-xa-beans", "reports," + WithoutXaTest.TEMPLATES_OF_BOOT)
                .run()) {
            Outbox outbox = context.getBean(Outbox.class);
            refused(context, () -> outbox.publish(at, "orders", "first"));
            refused(context, () -> {
                new JdbcTemplate(context.getBean("reports", DataSource.class)).queryForList("select 1");
                outbox.publish(at, "orders", "after a query");
            });
            outbox.publish(at, "orders", "alone");
            assertThat(parts("true")).singleElement().asString().contains("alone");
        }
    }

    static class Listener {
        @TransactionalEventListener(phase = TransactionPhase.AFTER_COMPLETION)
        void on(Runnable work) {
            work.run();
        }
    }

    @ParameterizedTest
    @CsvSource({"jdbc, false", "jdbc, true", "jpa, false", "jpa, true", "jta, true"})
    void aRowFromACallbackIsCommitted(String manager, boolean autoCommit) throws Exception {
        Shop.Builder builder = manager.equals("jta")
                ? Shop.builder()
                : onlyOutbox().set("spring.datasource.hikari.auto-commit", autoCommit);
        builder = manager.equals("jdbc") ? builder : builder.with(Shop.Library.HIBERNATE);
        try (ConfigurableApplicationContext context = builder.with(Listener.class).run()) {
            Shop.Transactions transactions = context.getBean(Shop.Transactions.class);
            Runnable publish = () -> context.getBean(Outbox.class).publish(at, "orders", "late");
            Runnable cancelled = () -> {
                publish.run();
                throw new Shop.Cancelled();
            };
            int rows = 0;
            for (Runnable callback : List.<Runnable>of(
                    publish,
                    () -> transactions.required(publish),
                    () -> transactions.requiresNew(publish),
                    () -> {
                        transactions.required(() -> {});
                        assertThatThrownBy(() -> transactions.requiresNew(cancelled)).isInstanceOf(Shop.Cancelled.class);
                        publish.run();
                    })) {
                transactions.required(() -> context.publishEvent(callback));
                assertThat(parts("true")).hasSize(++rows);
                transactions.required(() -> afterCommit(callback));
                assertThat(parts("true")).hasSize(++rows);
            }
            rollBack(context, () -> context.publishEvent(publish));
            assertThat(parts("true")).hasSize(++rows);

            readAndPublish(context, publish);
            assertThat(parts("true")).hasSize(rows + 3);
        }
    }

    @Test
    void soIsOneAfterAReadOnlyTransactionInMariaDb() throws Exception {
        try (ConfigurableApplicationContext context = onlyOutbox()
                .set("spring.datasource.url", Servers.stock().url("stock"))
                .set("spring.datasource.username", Servers.stock().user())
                .with(Listener.class)
                .run()) {
            readAndPublish(context, () -> context.getBean(Outbox.class).publish(at, "stock", "late"));
        }
        assertThat(Servers.stock().query("stock", "select 1 from triumvir_outbox where at = '" + at + "'")).hasSize(3);
    }

    /** Publishes three times after a read-only transaction. */
    private static void readAndPublish(ConfigurableApplicationContext context, Runnable publish) {
        var reader = new TransactionTemplate(context.getBean(PlatformTransactionManager.class));
        reader.setReadOnly(true);
        var template = new JdbcTemplate(context.getBean(DataSource.class));
        Runnable query = () -> template.queryForList("select count(*) from triumvir_outbox");
        reader.executeWithoutResult(status -> {
            query.run();
            List.of(publish, query, publish).forEach(OutboxBeanTest::afterCommit);
            context.publishEvent(publish);
        });
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void anotherManagerCommitsNothingOfAnOpenTransaction(boolean autoCommit) throws Exception {
        try (ConfigurableApplicationContext context =
                onlyOutbox().set("spring.datasource.hikari.auto-commit", autoCommit).run()) {
            var stock = new DriverManagerDataSource(Servers.stock().url("stock"), Servers.stock().user(), "");
            var other = new TransactionTemplate(new DataSourceTransactionManager(stock));
            Runnable publish = () -> context.getBean(Outbox.class).publish(at, "orders", "beside");
            Runnable late = () -> other.executeWithoutResult(status -> afterCommit(publish));
            rollBack(context, late);
            other.executeWithoutResult(
                    status -> afterCommit(() -> context.getBean(Shop.Transactions.class).requiresNew(publish)));
            other.setPropagationBehavior(TransactionDefinition.PROPAGATION_SUPPORTS);
            rollBack(context, () -> other.executeWithoutResult(status -> publish.run()));
            assertThat(parts("true")).hasSize(1);
        }
    }

    @Test
    void aCallbackThatJoinsTheEndedTransactionCommitsItsRowBesideAnotherManager() throws Exception {
        try (ConfigurableApplicationContext context = withoutAutoCommit().with(Listener.class).run()) {
            var stock = new DriverManagerDataSource(Servers.stock().url("stock"), Servers.stock().user(), "");
            var other = new TransactionTemplate(new DataSourceTransactionManager(stock));
            var own = new TransactionTemplate(context.getBean(PlatformTransactionManager.class));
            Shop.Transactions transactions = context.getBean(Shop.Transactions.class);
            Runnable publish = () -> context.getBean(Outbox.class).publish(at, "orders", "joined");
            int rows = 0;
            for (Runnable callback : List.<Runnable>of(
                    () -> own.executeWithoutResult(status -> publish.run()),
                    () -> transactions.required(() -> transactions.required(publish)),
                    () -> transactions.required(publish),
                    publish)) {
                other.executeWithoutResult(status -> transactions.required(() -> afterCommit(callback)));
                assertThat(parts("true")).hasSize(++rows);
                other.executeWithoutResult(status -> transactions.required(() -> context.publishEvent(callback)));
                assertThat(parts("true")).hasSize(++rows);
            }
        }
    }

    @Test
    void aCallbackLearnsThatItsRowIsNotCommitted() throws Exception {
        try (ConfigurableApplicationContext context = withoutAutoCommit().run()) {
            DataSource source = context.getBean(DataSource.class);
            Runnable publish = () -> context.getBean(Outbox.class).publish(at, "orders", "lost");
            Runnable failsToCommit = () -> {
                new JdbcTemplate(source).execute(
                        "create table twice (id int unique initially deferred); insert into twice values (1), (1)");
                publish.run();
            };
            assertThatThrownBy(() -> context.getBean(Shop.Transactions.class).required(() -> afterCommit(failsToCommit)))
                    .isInstanceOf(DuplicateKeyException.class);

            var noBean = new TransactionTemplate(new DataSourceTransactionManager(source));
            assertThatThrownBy(() -> noBean.executeWithoutResult(status -> afterCommit(publish)))
                    .isInstanceOf(IllegalTransactionStateException.class);
            assertThat(parts("true")).isEmpty();
            noBean.executeWithoutResult(status -> publish.run());
            assertThat(parts("true")).hasSize(1);
        }
    }

    @ParameterizedTest
    @ValueSource(strings = {"postgres", "mariadb"})
    void aRowThatTheStandbyLacksIsNotReportedAsWritten(String server) throws Exception {
        try (Replicated pair = Replicated.start(server)) {
            pair.first.create("shop");
            pair.first.execute("shop", "create table triumvir_outbox (at text, part text)");
            var source = new DriverManagerDataSource(pair.first.url("shop"), pair.first.user(), "");
            Outbox outbox = Outbox.to(new OutboxWriter(source));
            outbox.publish(at, "orders", "kept");
            pair.cutOff();
            var write = new FutureTask<Void>(() -> outbox.publish(at, "orders", "in doubt"), null);
            new Thread(write).start();
            Await.until("the write", () -> {
                pair.cancelWaits();
                return write.isDone();
            });
            assertThatThrownBy(write::get).hasCauseInstanceOf(DataAccessResourceFailureException.class);
        }
    }

    private static void afterCommit(Runnable work) {
        TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
            @Override
            public void afterCommit() {
                work.run();
            }
        });
    }

    static class Collecting {
        final List<Outbox.Row> rows = new ArrayList<>();

        @Bean
        Outbox outbox() {
            return Outbox.to(rows::add);
        }
    }

    @Test
    void aTestReplacesItToCollectTheRows() throws Exception {
        try (ConfigurableApplicationContext context = onlyOutbox().with(Collecting.class).run()) {
            context.getBean(Outbox.class).start("order", "42", "book");
            assertThat(context.getBean(Collecting.class).rows.get(0).fields())
                    .isEqualTo(Map.of("start", Map.of("key", "42", "input", "book")));
        }
    }

    private static Shop.Builder onlyOutbox() {
        return Shop.builder().unset("triumvir").unset("spring.application");
    }

    private static Shop.Builder withoutAutoCommit() {
        return onlyOutbox().set("spring.datasource.hikari.auto-commit", false);
    }

    private static IntConsumer withJpa(ConfigurableApplicationContext context) {
        EntityManager entities =
                SharedEntityManagerCreator.createSharedEntityManager(context.getBean(EntityManagerFactory.class));
        return number -> entities.persist(new Order(number));
    }

    private static void refused(ConfigurableApplicationContext context, Runnable work) {
        assertThatThrownBy(() -> context.getBean(Shop.Transactions.class).required(work))
                .isInstanceOf(IllegalTransactionStateException.class);
    }

    private void commitAndRollBack(ConfigurableApplicationContext context, IntConsumer insert) throws SQLException {
        Outbox outbox = context.getBean(Outbox.class);
        int number = Servers.nextNumber();
        Runnable place = () -> {
            insert.accept(number);
            outbox.publish(at, "orders", "placed");
        };
        rollBack(context, place);
        assertThat(parts("true")).isEmpty();
        context.getBean(Shop.Transactions.class).required(place);
        assertThat(parts(number + " = any(written)")).hasSize(1);
        outbox.publish(at, "orders", "alone");
        assertThat(parts("true")).hasSize(2);
    }

    private static void rollBack(ConfigurableApplicationContext context, Runnable work) {
        assertThatThrownBy(() -> context.getBean(Shop.Transactions.class).required(() -> {
                    work.run();
                    throw new Shop.Cancelled();
                }))
                .isInstanceOf(Shop.Cancelled.class);
    }

    private List<String> parts(String condition) throws SQLException {
        return Servers.orders()
                .query("orders", "select part from triumvir_outbox where at = '" + at + "' and " + condition);
    }
}
