package dev.triumvir.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import com.zaxxer.hikari.HikariDataSource;
import dev.triumvir.xa.Outbox;
import io.micrometer.tracing.ScopedSpan;
import io.micrometer.tracing.Tracer;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.function.IntConsumer;
import javax.sql.DataSource;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.PlatformTransactionManager;

/** The outbox in Spring's transactions, with and without JTA. */
class OutboxBeanTest {
    /** Each row has the orders that its transaction had written before. */
    private static final String TABLE = """
            create function written() returns int[] language sql as 'select array_agg(id) from orders';
            create table triumvir_outbox (at text, part text, written int[] default written())""";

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
        assertThatThrownBy(() -> Shop.builder().unset("triumvir").run().close())
                .hasMessageContaining("set spring.jta.enabled to false");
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
        }
    }

    @Test
    void aListedPoolWithoutXaTakesRowsOnlyOutsideATransaction() throws Exception {
        try (ConfigurableApplicationContext context = Shop.builder()
                .with(WithoutXaTest.OwnPool.class)
                .set("triumvir.non-xa-beans", "reports")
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
        return Shop.builder().unset("triumvir").unset("spring.application").set("spring.jta.enabled", false);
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
