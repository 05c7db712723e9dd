package dev.triumvir.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import dev.triumvir.junit.TestServer;
import dev.triumvir.spring.internal.support.Narayana;
import dev.triumvir.xa.Saga;
import dev.triumvir.xa.SagaStatus;
import dev.triumvir.xa.StepRefusedException;
import dev.triumvir.xa.Triumvir;
import jakarta.persistence.EntityManager;
import jakarta.persistence.PersistenceContext;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.context.annotation.Bean;
import org.springframework.dao.DuplicateKeyException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.test.annotation.DirtiesContext;
import org.springframework.test.context.DynamicPropertyRegistry;
import org.springframework.test.context.DynamicPropertySource;
import org.springframework.test.context.transaction.AfterTransaction;
import org.springframework.test.context.transaction.TestTransaction;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.jta.JtaTransactionManager;

/** Tests that Spring rolls back. All use the same keys, so each also shows that the others have left nothing. */
@SpringBootTest(classes = {Shop.Application.class, SavepointsTest.Sagas.class})
@DirtiesContext
@Transactional
class SavepointsTest {
    private static final Duration LONG = Duration.ofMinutes(3);
    private static final int FIRST = Servers.nextNumber();
    private static final int SECOND = Servers.nextNumber();

    @RegisterExtension
    static final TestServer server = TestServer.builder().savepoints().patience(LONG).build();

    @Autowired JdbcTemplate orders;
    @Autowired @Qualifier("stock") JdbcTemplate stock;
    @Autowired Shop.Transactions transactions;
    @Autowired Saga order;
    @PersistenceContext EntityManager entities;

    private final String key = Integer.toString(Servers.nextNumber());

    @DynamicPropertySource
    static void properties(DynamicPropertyRegistry properties) {
        Shop.builder()
                .unset("triumvir.tls")
                .set("triumvir.replicas", server.replicas())
                .set("spring.autoconfigure.exclude", Shop.Library.CLASSIC.classes + "," + Shop.Library.ARTEMIS.classes)
                .settings
                .forEach((name, value) -> properties.add(name, () -> value));
    }

    static class Sagas {
        @Bean
        Saga order(Triumvir triumvir, JdbcTemplate orders, @Qualifier("stock") JdbcTemplate stock) {
            return triumvir.saga("order")
                    .lease(LONG)
                    .local("reserve", stock.getDataSource(), step -> insert(stock, "stock", FIRST))
                    .undo(step -> stock.update("delete from stock where id = ?", FIRST))
                    .timeout(LONG)
                    .waitFor("day", Duration.ofDays(1))
                    .otherwise(null)
                    .step("ship", step -> {
                        insert(stock, "stock", SECOND);
                        if (orders.update("update orders set id = ? where id = ?", SECOND, FIRST) == 0) {
                            throw new StepRefusedException("no such order");
                        }
                    })
                    .timeout(LONG)
                    .build();
        }
    }

    private static void insert(JdbcTemplate database, String table, int id) {
        database.update("insert into " + table + " values (?)", id);
    }

    private static List<Integer> ids(JdbcTemplate database, String table) {
        String sql = "select id from " + table + " where id in (?, ?) order by id";
        return database.queryForList(sql, Integer.class, FIRST, SECOND);
    }

    @AfterTransaction
    void nothingIsCommittedOrLeft() throws SQLException {
        assertThat(Servers.having(FIRST)).isEmpty();
        assertThat(Servers.having(SECOND)).isEmpty();
        assertThat(ids(orders, "orders")).isEmpty();
        assertThat(ids(stock, "stock")).isEmpty();
    }

    @Test
    void theStepsSeeTheWorkOfTheTest() {
        entities.persist(new Order(FIRST));
        transactions.required(() -> order.start(key, null));

        server.settle();
        assertThat(ids(stock, "stock")).containsExactly(FIRST);
        server.advance(Duration.ofDays(2));
        assertThat(order.find(key).orElseThrow().state()).isEqualTo(SagaStatus.State.DONE);
        assertThat(ids(orders, "orders")).containsExactly(SECOND);
        assertThat(ids(stock, "stock")).containsExactly(FIRST, SECOND);
    }

    @Test
    void aRefusedStepRollsBackAndIsCompensated() {
        order.start(key, null);
        server.advance(Duration.ofDays(2));

        assertThat(order.find(key).orElseThrow().state()).isEqualTo(SagaStatus.State.UNDONE);
        assertThat(ids(stock, "stock")).isEmpty();
    }

    @Test
    void aTransactionThatFailsLosesOnlyItsOwnWork(@Autowired Triumvir triumvir) {
        transactions.required(() -> {
            entities.persist(new Order(FIRST));
            insert(stock, "stock", FIRST);
        });
        List<Runnable> failures = List.of(
                () -> insert(orders, "orders", FIRST),
                () -> assertThatThrownBy(() -> insert(orders, "orders", FIRST)).isNotNull(),
                () -> triumvir.add("nobody", Map.of("colour", "red")));
        for (Runnable failure : failures) {
            assertThatThrownBy(() -> transactions.required(() -> {
                        insert(orders, "orders", SECOND);
                        insert(stock, "stock", SECOND);
                        failure.run();
                    }))
                    .isInstanceOfAny(DuplicateKeyException.class, UnexpectedRollbackException.class);

            assertThat(ids(orders, "orders")).containsExactly(FIRST);
            assertThat(ids(stock, "stock")).containsExactly(FIRST);
        }
    }

    @Test
    void theApplicationMaySetAnIsolationLevel() {
        insert(orders, "orders", FIRST);
        transactions.required(() -> {
            orders.execute("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE");
            orders.update("set transaction read write, isolation level repeatable read;", statement -> {});
            insert(orders, "orders", SECOND);
        });
        stock.execute("set transaction isolation level read committed");

        assertThat(ids(orders, "orders")).containsExactly(FIRST, SECOND);
    }

    static class OwnManager {
        @Bean
        JtaTransactionManager transactionManager() {
            return new JtaTransactionManager(Narayana.userTransaction(), Narayana.manager());
        }
    }

    @Test
    @Transactional(propagation = Propagation.NOT_SUPPORTED)
    void aManagerWithoutSavepointsFailsTheStart() {
        Shop.Builder shop = Shop.builder().unset("triumvir.tls").set("triumvir.replicas", server.replicas());

        assertThatThrownBy(() -> shop.with(OwnManager.class).run().close()).hasStackTraceContaining("would commit");
    }

    @Test
    void nothingCanCommitTheTest() {
        insert(orders, "orders", FIRST);
        insert(stock, "stock", FIRST);

        assertThatThrownBy(() -> insert(orders, "orders", FIRST)).isInstanceOf(DuplicateKeyException.class);
        assertThatThrownBy(() -> orders.execute("commit")).hasMessageContaining("the test's transaction");
        assertThatThrownBy(() -> stock.execute("create table more (n int)")).hasStackTraceContaining("XAER_RMFAIL");
        assertThat(ids(orders, "orders")).containsExactly(FIRST);
        TestTransaction.flagForCommit();
        assertThatThrownBy(TestTransaction::end).hasMessageContaining("cannot commit");
    }
}
