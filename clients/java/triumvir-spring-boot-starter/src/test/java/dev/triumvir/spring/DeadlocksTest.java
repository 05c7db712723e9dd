package dev.triumvir.spring;

import static jakarta.transaction.Status.STATUS_ROLLEDBACK;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.catchThrowable;

import dev.triumvir.junit.internal.Await;
import dev.triumvir.servers.PgBouncer;
import dev.triumvir.spring.internal.support.Narayana;
import dev.triumvir.xa.TriumvirException;
import dev.triumvir.xa.internal.support.Worker;
import java.sql.Connection;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.BiConsumer;
import java.util.function.IntConsumer;
import java.util.function.Supplier;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.support.TransactionTemplate;

/** Callers enter two databases in both orders, and retry as an application does. */
class DeadlocksTest {
    private static final int ATTEMPTS = 5;

    private final String table = "accounts" + Servers.nextNumber();
    private BiConsumer<Shop, Runnable> transact = (shop, work) -> shop.transactions.required(work);

    @Test
    void withoutALimitALongWaitForALockOrAConnectionCommits() throws Exception {
        try (Shop shop = Shop.builder().set("triumvir.datasources.stock.max-pool-size", "2").start()) {
            List<JdbcTemplate> both = List.of(shop.orders, shop.stock);
            both.forEach(it -> it.execute("create table " + table + " as select 0 as n"));
            String sql = "update " + table + " set n = n + 1";
            var entered = new AtomicInteger();
            // One waits for a lock in each database, and the third for a connection.
            List<FutureTask<?>> waiters = Stream.of(shop.orders, shop.stock, shop.stock)
                    .<FutureTask<?>>map(database -> new FutureTask<>(() -> shop.transactions.required(() -> {
                        shop.orders.execute("select 1");
                        entered.incrementAndGet();
                        database.update(sql);
                    }), null))
                    .toList();

            shop.transactions.required(() -> {
                both.forEach(it -> it.update(sql));
                waiters.forEach(waiter -> new Thread(waiter).start());
                Await.until("the waiters", () -> entered.get() == waiters.size());
                shop.orders.execute("select pg_sleep(7)");
            });

            for (FutureTask<?> waiter : waiters) {
                waiter.get();
            }
            assertThat(both).map(it -> it.queryForObject("select n from " + table, int.class)).containsExactly(2, 3);
        }
    }

    @Test
    void aWaitForAPoolerThatStaysFullEndsAtTheTimeout() throws Exception {
        try (PgBouncer pooler = PgBouncer.start(Servers.orders(), 1);
                Shop shop = Shop.builder()
                        .set("spring.transaction.default-timeout", "3s")
                        .set("spring.datasource.url", pooler.url("orders"))
                        .start();
                Connection holder = shop.orders.getDataSource().getConnection()) {
            holder.setAutoCommit(false);
            holder.createStatement().execute("select 1");

            Throwable error = catchThrowable(() -> shop.transactions.required(() -> lockTimeout(shop)));

            assertThat(TriumvirException.find(error).orElseThrow()).hasMessage("the transaction has timed out");
            // PgBouncer itself would end the wait after two minutes.
            assertThat(error).rootCause().hasMessageNotContaining("query_wait_timeout");
            holder.rollback();
        }
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void whateverFailsAfterTheTimeoutIsTransient(boolean hasFurtherStatement) {
        try (Shop shop = Shop.builder().set("spring.transaction.default-timeout", "2s").start()) {
            Throwable error = catchThrowable(() -> shop.transactions.required(() -> {
                lockTimeout(shop);
                Await.until("the timeout", () -> Narayana.registry().getTransactionStatus() == STATUS_ROLLEDBACK);
                if (hasFurtherStatement) {
                    lockTimeout(shop);
                }
            }));

            assertThat(TriumvirException.find(error).filter(TriumvirException::isTransient)).isPresent();
        }
    }

    @ParameterizedTest
    @CsvSource({"triumvir.pool.lock-timeout, 5s", "spring.transaction.default-timeout, 0"})
    void callersBehindAFullPoolerMakeProgress(String timeout, String lockTimeout) throws Exception {
        Servers.orders().create(table);
        try (PgBouncer pooler = PgBouncer.start(Servers.orders(), 3);
                Shop shop = Shop.builder()
                        .set(timeout, "5s")
                        .set("spring.datasource.url", pooler.url("orders"))
                        .set("triumvir.datasources.stock.url", pooler.url(table))
                        .set("triumvir.datasources.stock.username", Servers.orders().user())
                        .start()) {
            // At first, the callers wait in their logins. Later, the pools have idle connections.
            for (int round = 0; round < 2; round++) {
                transfer(shop, 8, 6, "insert into " + table + " values (1)");
            }
            shop.transactions.required(() -> assertThat(lockTimeout(shop)).isEqualTo(lockTimeout));
            assertThat(lockTimeout(shop)).isEqualTo("0");
        }
    }

    @ParameterizedTest
    @ValueSource(strings = {"triumvir.pool.lock-timeout", "spring.transaction.default-timeout"})
    void transfersBetweenTwoRowsAllSucceed(String timeout) throws Exception {
        try (Shop shop = Shop.builder()
                .set(timeout, "5s")
                .set("triumvir.datasources.stock.init-sql", "set innodb_lock_wait_timeout = 50")
                .start()) {
            transfer(shop, 24, 2, "update " + table + " set n = n + 1");
        }
    }

    @Test
    void theRetriesOfATemplateWithoutANameTakeTurns() throws Exception {
        try (Shop shop = withLockTimeout()) {
            var template = shop.context.getBean(TransactionTemplate.class);
            transact = (any, work) -> template.executeWithoutResult(status -> work.run());
            transfer(shop, 24, 2, "update " + table + " set n = n + 1");
        }
    }

    @Test
    void aSteadyLoadRecoversFromADeadlock() throws Exception {
        try (Shop shop = withLockTimeout()) {
            IntConsumer transfer = transfers(shop, 2, "update " + table + " set n = n + 1");
            List<FutureTask<Integer>> tasks = new ArrayList<>();
            for (int caller : IntStream.range(0, 64).toArray()) {
                Thread.sleep(caller < 4 ? 0 : 500);
                tasks.add(new FutureTask<>(() -> retry(shop, () -> transfer.accept(caller))));
                new Thread(tasks.get(caller)).start();
            }
            for (FutureTask<Integer> task : tasks) {
                task.get();
            }
            assertTransferred(shop, 64);
        }
    }

    @ParameterizedTest
    @CsvSource({"2s, 0, 50, 2s 2", "2s, 7s, 7, 7s 7", "2s, 2s, 2, 2s 2", "0s, 0, 50, 0 50"})
    void theLimitReplacesOnlyADefaultAndOnlyInATransaction(String limit, String postgres, int mariaDb, String inside) {
        try (Shop shop = Shop.builder()
                .set("triumvir.pool.lock-timeout", limit)
                .set("triumvir.pool.init-sql", "set lock_timeout = '" + postgres + "'")
                .set("triumvir.datasources.stock.init-sql", "set innodb_lock_wait_timeout = " + mariaDb)
                .start()) {
            Supplier<String> both = () -> lockTimeout(shop) + " "
                    + shop.stock.queryForObject("select @@innodb_lock_wait_timeout", Long.class);
            for (int round = 0; round < 2; round++) {
                assertThat(both.get()).isEqualTo(postgres + " " + mariaDb);
                shop.transactions.required(() -> assertThat(both.get()).isEqualTo(inside));
            }
        }
    }

    private static Shop withLockTimeout() {
        return Shop.builder()
                .set("triumvir.pool.lock-timeout", "5s")
                .set("triumvir.datasources.stock.init-sql", "set innodb_lock_wait_timeout = 50")
                .start();
    }

    private static String lockTimeout(Shop shop) {
        return shop.orders.queryForObject("show lock_timeout", String.class);
    }

    /** No caller goes on to its second database until {@code holders} are in their first, which is a deadlock. */
    private IntConsumer transfers(Shop shop, int holders, String sql) {
        List<JdbcTemplate> both = List.of(shop.orders, shop.stock);
        both.forEach(it -> it.execute("create table " + table + " as select 0 as n"));
        var entered = new AtomicInteger();
        return caller -> {
            both.get(caller % 2).update(sql);
            entered.incrementAndGet();
            Await.until("the other callers", () -> entered.get() >= holders);
            Worker.sleep(20);
            both.get(1 - caller % 2).update(sql);
            Worker.sleep(20);
        };
    }

    private void transfer(Shop shop, int callers, int holders, String sql) throws Exception {
        IntConsumer transfer = transfers(shop, holders, sql);
        List<FutureTask<Integer>> tasks = IntStream.range(0, callers)
                .mapToObj(caller -> new FutureTask<>(() -> retry(shop, () -> transfer.accept(caller))))
                .toList();
        tasks.forEach(task -> new Thread(task).start());
        int attempts = 0;
        for (FutureTask<Integer> task : tasks) {
            attempts += task.get();
        }

        assertThat(attempts).isGreaterThan(callers);
        assertTransferred(shop, callers);
    }

    private void assertTransferred(Shop shop, int callers) {
        for (JdbcTemplate database : List.of(shop.orders, shop.stock)) {
            assertThat(database.queryForObject("select sum(n) from " + table, Integer.class)).isEqualTo(callers);
            database.execute("drop table " + table);
        }
    }

    private int retry(Shop shop, Runnable work) {
        for (int attempt = 1; ; attempt++) {
            try {
                transact.accept(shop, work);
                return attempt;
            } catch (RuntimeException e) {
                if (attempt == ATTEMPTS || TriumvirException.find(e).filter(TriumvirException::isTransient).isEmpty()) {
                    throw e;
                }
            }
        }
    }
}
