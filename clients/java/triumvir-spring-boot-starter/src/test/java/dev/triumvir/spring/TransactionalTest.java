package dev.triumvir.spring;

import static dev.triumvir.spring.Servers.having;
import static java.util.stream.IntStream.range;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.assertj.core.api.Assertions.catchThrowable;

import dev.triumvir.junit.internal.Await;
import dev.triumvir.servers.Database;
import dev.triumvir.spring.Shop.Cancelled;
import dev.triumvir.spring.internal.pools.DataSourcePool;
import dev.triumvir.spring.internal.support.Narayana;
import dev.triumvir.xa.TriumvirException;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import jakarta.transaction.Status;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicReference;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.springframework.dao.DataAccessException;
import org.springframework.dao.DuplicateKeyException;
import org.springframework.jdbc.core.ConnectionCallback;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.transaction.InvalidIsolationLevelException;
import org.springframework.transaction.NestedTransactionNotSupportedException;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.interceptor.TransactionAspectSupport;
import org.springframework.transaction.jta.JtaTransactionManager;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/** {@code @Transactional} over PostgreSQL, MariaDB and a participant, with a cluster that requires mTLS. */
class TransactionalTest {
    private static final List<String> BOTH = List.of("orders", "stock");

    private static Shop shop;
    private static EntityManager entities;

    private final int number = Servers.nextNumber();
    private final int other = Servers.nextNumber();

    @BeforeAll
    static void start() {
        shop = Shop.builder().with(Shop.Library.HIBERNATE).set("triumvir.pool.max-size", 3).start();
        EntityManagerFactory factory = shop.context.getBean(EntityManagerFactory.class);
        entities = SharedEntityManagerCreator.createSharedEntityManager(factory);
    }

    @AfterAll
    static void stop() {
        shop.close();
    }

    @Test
    void commitsInBothDatabasesThroughTheCluster() throws SQLException {
        AtomicReference<String> id = new AtomicReference<>();
        shop.transactions.required(() -> {
            shop.place(number);
            id.set(shop.triumvir().transactionId());
        });
        assertThat(having(number)).isEqualTo(BOTH);
        assertThat(Servers.cluster().run("describe", id.get())).containsIgnoringCase("committed");
        assertThat(List.of("ObjectStore", "PutObjectStoreDirHere")).allSatisfy(log -> assertThat(Path.of(log))
                .doesNotExist());
    }

    @Test
    void anExceptionRollsBack() throws SQLException {
        assertThatThrownBy(() -> shop.transactions.required(() -> placeAndCancel(number)))
                .isInstanceOf(Cancelled.class);
        assertThat(having(number)).isEmpty();
    }

    @Test
    void hibernateFlushesAtTheCommit() throws SQLException {
        shop.transactions.required(() -> {
            entities.persist(new Order(number));
            shop.stock.update("insert into stock values (?)", number);
        });
        assertThat(having(number)).isEqualTo(BOTH);
    }

    /** At a shutdown, Spring closes the unit before the pools. Hibernate then skips its flush without an error. */
    @Test
    void aClosedPersistenceUnitRollsBackOnlyItsOwnTransactions() throws SQLException {
        try (Shop stopping = Shop.builder().with(Shop.Library.HIBERNATE).start()) {
            EntityManagerFactory unit = stopping.context.getBean(EntityManagerFactory.class);
            assertThatThrownBy(() -> stopping.transactions.required(() -> {
                        SharedEntityManagerCreator.createSharedEntityManager(unit).persist(new Order(number));
                        stopping.stock.update("insert into stock values (?)", number);
                        unit.close();
                    }))
                    .hasStackTraceContaining("a persistence unit of the transaction is closed");
            stopping.transactions.required(() -> stopping.place(other));
        }
        assertThat(having(number)).isEmpty();
        assertThat(having(other)).isEqualTo(BOTH);
    }

    @Test
    void hibernateAndJdbcTemplateShareABranch() throws SQLException {
        assertThatThrownBy(() -> shop.transactions.required(() -> {
                    shop.place(number);
                    assertThat(entities.find(Order.class, number)).isNotNull();
                    entities.persist(new Order(other));
                    entities.flush();
                    throw new Cancelled();
                }))
                .isInstanceOf(Cancelled.class);
        assertThat(having(number)).isEmpty();
        assertThat(having(other)).isEmpty();
    }

    @Test
    void aFlushThatFailsRollsBackTheOtherDatabase() throws SQLException {
        shop.orders.update("insert into orders values (?)", number);
        assertThatThrownBy(() -> shop.transactions.required(() -> {
                    entities.persist(new Order(number));
                    shop.stock.update("insert into stock values (?)", number);
                }))
                .hasStackTraceContaining("duplicate key");
        assertThat(having(number)).containsExactly("orders");
    }

    @Test
    void requiresNewCommitsAlone() throws SQLException {
        assertThatThrownBy(() -> shop.transactions.required(() -> {
                    shop.place(number);
                    shop.transactions.requiresNew(() -> shop.place(other));
                    throw new Cancelled();
                }))
                .isInstanceOf(Cancelled.class);
        assertThat(having(number)).isEmpty();
        assertThat(having(other)).isEqualTo(BOTH);
    }

    @Test
    void requiresNewRollsBackAlone() throws SQLException {
        shop.transactions.required(() -> {
            shop.orders.update("insert into orders values (?)", number);
            assertThatThrownBy(() -> shop.transactions.requiresNew(() -> placeAndCancel(other)))
                    .isInstanceOf(Cancelled.class);
            shop.stock.update("insert into stock values (?)", number);
        });
        assertThat(having(number)).isEqualTo(BOTH);
        assertThat(having(other)).isEmpty();
    }

    @Test
    void notSupportedRunsInAutocommitMode() throws SQLException {
        assertThatThrownBy(() -> shop.transactions.required(() -> {
                    shop.place(number);
                    shop.transactions.notSupported(() -> placeAndCancel(other));
                }))
                .isInstanceOf(Cancelled.class);
        assertThat(having(number)).isEmpty();
        assertThat(having(other)).isEqualTo(BOTH);
    }

    @Test
    void nestingAndIsolationLevelsAreRefused() {
        TransactionTemplate template = new TransactionTemplate(shop.context.getBean(JtaTransactionManager.class));
        template.setPropagationBehavior(TransactionDefinition.PROPAGATION_NESTED);
        assertThatThrownBy(() -> shop.transactions.required(() -> template.execute(status -> null)))
                .isInstanceOf(NestedTransactionNotSupportedException.class);
        template.setIsolationLevel(TransactionDefinition.ISOLATION_SERIALIZABLE);
        assertThatThrownBy(() -> template.execute(status -> null)).isInstanceOf(InvalidIsolationLevelException.class);
    }

    @Test
    void rollbackOnlyOfTheOutermostMethodIsSilent() throws SQLException {
        shop.transactions.required(() -> {
            shop.place(number);
            TransactionAspectSupport.currentTransactionStatus().setRollbackOnly();
        });
        assertThat(having(number)).isEmpty();
    }

    @Test
    void rollbackOnlyOfAnInnerMethodIsReported() throws SQLException {
        assertThatThrownBy(() -> shop.transactions.required(
                        () -> assertThatThrownBy(() -> shop.transactions.required(() -> placeAndCancel(number)))
                                .isInstanceOf(Cancelled.class)))
                .isInstanceOf(UnexpectedRollbackException.class);
        assertThat(having(number)).isEmpty();
    }

    @Test
    void aCaughtErrorOfPostgresRollsBackEverythingWithTheReason() throws SQLException {
        assertThatThrownBy(() -> shop.transactions.required(() -> {
                    shop.place(number);
                    assertThatThrownBy(() -> shop.place(number)).isInstanceOf(DuplicateKeyException.class);
                }))
                .isInstanceOf(UnexpectedRollbackException.class)
                .hasCauseInstanceOf(TriumvirException.class)
                .hasMessageContaining("db");
        assertThat(having(number)).isEmpty();
    }

    @Test
    void aStrayCommitIsRefused() throws SQLException {
        assertThatThrownBy(() -> shop.transactions.required(() -> {
                    shop.place(number);
                    shop.orders.execute((ConnectionCallback<?>) connection -> {
                        connection.commit();
                        return null;
                    });
                }))
                .isInstanceOf(DataAccessException.class);
        assertThat(having(number)).isEmpty();
    }

    @Test
    void workAfterTheCommitRunsInAutocommitMode() throws SQLException {
        shop.transactions.required(() -> {
            shop.place(number);
            TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                @Override
                public void afterCommit() {
                    shop.place(other);
                }
            });
        });
        assertThat(having(other)).isEqualTo(BOTH);
    }

    @Test
    void aTransactionExceptionBeforeTheCommitLeavesNoTransactionOnTheThread() throws SQLException {
        assertThatThrownBy(() -> shop.transactions.required(() -> {
                    shop.place(number);
                    TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                        @Override
                        public void beforeCommit(boolean readOnly) {
                            throw new UnexpectedRollbackException("of an inner transaction");
                        }
                    });
                }))
                .isInstanceOf(UnexpectedRollbackException.class);
        shop.transactions.required(() -> shop.place(other));
        assertThat(having(number)).isEmpty();
        assertThat(having(other)).isEqualTo(BOTH);
    }

    @Test
    void theTimeoutFreesTheLocksWhileTheMethodStillRuns() throws SQLException {
        assertThatThrownBy(() -> shop.transactions.withinOneSecond(() -> {
                    // On a starved machine, the timeout can come first.
                    Throwable _ = catchThrowable(() -> shop.place(number));
                    Await.until("the timeout", () -> Narayana.manager().getStatus() == Status.STATUS_ROLLEDBACK);
                    Await.until("the locks", () -> {
                        Servers.orders().execute("orders", "insert into orders values (" + number + ")");
                        Servers.stock().execute("stock", "insert into stock values (" + number + ")");
                        return true;
                    });
                    assertThatThrownBy(() -> shop.orders.update("insert into orders values (?)", other))
                            .isInstanceOf(DataAccessException.class);
                    assertThatThrownBy(() -> shop.stock.update("insert into stock values (?)", other))
                            .isInstanceOf(DataAccessException.class);
                }))
                .isInstanceOf(UnexpectedRollbackException.class);
        assertThat(having(other)).isEmpty();
        shop.transactions.required(() -> shop.place(other));
        assertThat(having(other)).isEqualTo(BOTH);
    }

    @ParameterizedTest
    @CsvSource({"orders, orders", "stock, orders", "stock, stock"})
    void theTimeoutEndsTheWaitForALock(String name, String enlistedFirst) throws SQLException {
        Database server = name.equals("orders") ? Servers.orders() : Servers.stock();
        try (Connection holder = server.connect(name);
                Statement statement = holder.createStatement()) {
            holder.setAutoCommit(false);
            statement.execute("insert into " + name + " values (" + number + ")");
            assertThatThrownBy(() -> shop.transactions.withinOneSecond(() -> {
                        (enlistedFirst.equals("orders") ? shop.orders : shop.stock).execute("select 1");
                        shop.place(number);
                    }))
                    .isInstanceOf(DataAccessException.class);
            holder.rollback();
        }
        shop.transactions.required(() -> shop.place(number));
        assertThat(having(number)).isEqualTo(BOTH);
    }

    @Test
    void moreThreadsThanConnectionsCommitAndRollBack() throws Exception {
        List<Integer> numbers = range(0, 40).mapToObj(i -> Servers.nextNumber()).toList();
        List<Callable<Throwable>> orders = numbers.stream()
                .<Callable<Throwable>>map(it -> () -> catchThrowable(() -> shop.transactions.required(
                        it % 2 == 0 ? () -> shop.place(it) : () -> placeAndCancel(it))))
                .toList();
        ExecutorService threads = Executors.newFixedThreadPool(8);
        for (Future<Throwable> error : threads.invokeAll(orders)) {
            assertThat(error.get()).matches(it -> it == null || it instanceof Cancelled);
        }
        threads.shutdown();
        List<String> even = numbers.stream().filter(it -> it % 2 == 0).map(String::valueOf).toList();
        String where = " where id >= " + numbers.get(0) + " order by id";
        assertThat(Servers.orders().query("orders", "select id from orders" + where)).isEqualTo(even);
        assertThat(Servers.stock().query("stock", "select id from stock" + where)).isEqualTo(even);
    }

    @Test
    void thePoolReplacesAConnectionThatTheServerHasClosed() throws SQLException {
        AtomicReference<Integer> process = new AtomicReference<>();
        shop.transactions.required(() -> process.set(shop.orders.queryForObject("select pg_backend_pid()", int.class)));
        long idleSince = System.nanoTime();
        Servers.orders().execute("orders", "select pg_terminate_backend(" + process.get() + ", 180000)");
        Await.until("the pool's idle time", () -> System.nanoTime() - idleSince > DataSourcePool.PING_AFTER.toNanos());
        shop.transactions.required(() -> shop.place(number));
        assertThat(having(number)).isEqualTo(BOTH);
    }

    @Test
    void aPartCommitsWithTheDatabases() throws SQLException {
        shop.transactions.required(() -> {
            cache(Map.of("put", Map.of("key", "order" + number, "value", "placed")));
            shop.place(number);
        });
        assertThat(having(number)).isEqualTo(BOTH);
        assertThat(Servers.cluster().run("kv", "get", "--at", "cache", "order" + number)).contains("placed");
    }

    @Test
    void aPartThatIsRefusedRollsBackTheDatabases() throws Exception {
        assertThatThrownBy(() -> shop.transactions.required(() -> {
                    shop.place(number);
                    cache(Map.of("expect", Map.of("key", "missing", "value", "there")));
                }))
                .isInstanceOf(UnexpectedRollbackException.class)
                .hasMessageContaining("cache");
        assertThat(having(number)).isEmpty();
        assertThat(Servers.orders().prepared("orders")).isEmpty();
    }

    @Test
    void aPartNeedsATransaction() {
        assertThatThrownBy(() -> cache(Map.of("get", Map.of("key", "any")))).hasMessageContaining("transaction");
    }

    private static void cache(Map<String, ?> operation) {
        shop.triumvir().add("cache", Map.of("operations", List.of(operation)));
    }

    private static void placeAndCancel(int number) {
        shop.place(number);
        throw new Cancelled();
    }
}
