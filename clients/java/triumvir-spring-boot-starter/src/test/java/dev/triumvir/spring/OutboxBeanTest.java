package dev.triumvir.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import dev.triumvir.xa.Outbox;
import io.micrometer.tracing.ScopedSpan;
import io.micrometer.tracing.Tracer;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import java.sql.SQLException;
import java.util.List;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.transaction.IllegalTransactionStateException;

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
            commitAndRollBack(shop.context);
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
    void itNeedsNeitherJtaNorACluster() throws Exception {
        try (ConfigurableApplicationContext context = Shop.builder()
                .unset("triumvir")
                .set("spring.jta.enabled", false)
                .set("spring.datasource.hikari.auto-commit", false)
                .with(Shop.Library.HIBERNATE)
                .with(OperationsTest.Traces.class)
                .run()) {
            ScopedSpan span = context.getBean(Tracer.class).startScopedSpan("request");
            commitAndRollBack(context);
            span.end();
            assertThat(parts("true")).allMatch(part -> part.contains(span.context().spanId()));

            var other = new DriverManagerDataSource(Servers.stock().url("stock"), Servers.stock().user(), "");
            assertThatThrownBy(() -> context.getBean(Shop.Transactions.class)
                            .required(() -> Outbox.to(new OutboxWriter(other)).start("order", "1", null)))
                    .isInstanceOf(IllegalTransactionStateException.class);
        }
    }

    private void commitAndRollBack(ConfigurableApplicationContext context) throws SQLException {
        Outbox outbox = context.getBean(Outbox.class);
        EntityManager entities =
                SharedEntityManagerCreator.createSharedEntityManager(context.getBean(EntityManagerFactory.class));
        int number = Servers.nextNumber();
        Runnable place = () -> {
            entities.persist(new Order(number));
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
