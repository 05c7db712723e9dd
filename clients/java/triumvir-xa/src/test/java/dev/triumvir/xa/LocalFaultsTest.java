package dev.triumvir.xa;

import static org.assertj.core.api.Assertions.assertThat;

import dev.triumvir.junit.internal.Await;
import dev.triumvir.servers.Database;
import dev.triumvir.servers.MySql;
import dev.triumvir.servers.Router;
import dev.triumvir.xa.SagaStatus.State;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Future;
import java.util.function.BiFunction;
import javax.sql.XADataSource;
import javax.transaction.xa.XAException;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.mariadb.jdbc.MariaDbDataSource;

/** Kills and pauses the worker of a local step. No step is idempotent: each run inserts a new row. */
class LocalFaultsTest extends SagaScenario {
    private static final Duration SHORTEST_LEASE = Duration.ofMillis(500);

    private enum Point {
        BEFORE_THE_WORK,
        BEFORE_THE_MARKER,
        BEFORE_THE_COMMIT,
        AFTER_THE_COMMIT,
        AFTER_THE_REFUSAL
    }

    @ParameterizedTest
    @ValueSource(strings = {"postgres", "mariadb"})
    void theDataAgreeWithTheEndAfterAFaultAtEachPoint(String server) throws Exception {
        atEachPoint(server(server));
    }

    @Test
    @Tag("long")
    void soDoTheyInMySql() throws Exception {
        atEachPoint(Shared.create(closing(MySql.start()), "stock"));
    }

    private void atEachPoint(Database server) throws Exception {
        Pool pool = closing(new Pool(wrap(triumvir, new Store("successor" + number, server, "stock"))));
        List<Future<?>> cases = new ArrayList<>();
        for (Point point : Point.values()) {
            cases.add(Shared.background(() -> {
                audit(server, pool, point, true, false);
                audit(server, pool, point, false, false);
                return null;
            }));
            cases.add(Shared.background(() -> {
                audit(server, pool, point, true, true);
                audit(server, pool, point, false, true);
                return null;
            }));
        }
        for (Future<?> one : cases) {
            one.get();
        }
    }

    private void audit(Database server, Pool pool, Point point, boolean isKilled, boolean isCancelled)
            throws Exception {
        var victim = new Victim(server, point);
        Store store = victim.store;
        BiFunction<SagaBuilder, Pool, SagaBuilder> rest = (declared, own) -> declared.timeout(LONG)
                .undo(attempt -> own.update(store.insert("give/" + UUID.randomUUID())))
                .waitFor("go");
        Saga saga = victim.freeze(rest.apply(victim.declare(attempt -> take(victim.pool, store)), victim.pool));
        if (isKilled) {
            victim.router.close();
        }
        var _ = isCancelled ? saga.cancel("1") : saga.signal("1", "go", null);
        Saga successor = rest.apply(victim.successor().local("take", pool.source, attempt -> take(pool, store)), pool)
                .build();
        SagaWorkers workers = successor.work(SagaScenario::transactStep);
        boolean holdsTheMarker = point == Point.BEFORE_THE_COMMIT && !isKilled;
        if (holdsTheMarker) {
            Await.until("the successor", () -> {
                SagaStatus now = saga.find("1").orElseThrow();
                return !now.failed().isEmpty() && now.worker().isPresent();
            });
            victim.thaw();
        }
        State end = saga.await("1", LONG).state();
        workers.stop();
        victim.thaw();

        boolean isUndone = isCancelled || point == Point.AFTER_THE_REFUSAL;
        boolean hadCommitted = holdsTheMarker || point == Point.AFTER_THE_COMMIT;
        String what = point + (isKilled ? ", killed" : ", paused") + (isCancelled ? ", cancelled" : "");
        assertThat(end).as(what).isEqualTo(isUndone ? State.UNDONE : State.DONE);
        assertThat(store.items().stream().map(item -> item.substring(0, 4)).toList())
                .as(what)
                .isEqualTo(!isUndone ? List.of("take") : hadCommitted ? List.of("give", "take") : List.of());
    }

    /** The second attempt finds no marker at first, waits for the row, and then finds nothing to take. */
    @ParameterizedTest
    @ValueSource(strings = {"postgres", "mariadb"})
    void theLastItemIsNoRefusal(String server) throws Exception {
        var victim = new Victim(server(server), Point.BEFORE_THE_COMMIT);
        Store store = victim.store;
        String take = "delete from items where item = '" + store.name() + ":last'";
        victim.pool.update(store.insert("last"));
        Saga saga = victim.freeze(victim.declare(attempt -> attempt.setResult(victim.pool.update(take) + " for me"))
                .timeout(LONG));
        Pool pool = closing(new Pool(wrap(triumvir, store)));
        var begun = new CompletableFuture<Void>();
        work(victim.successor()
                .local("take", pool.source, attempt -> {
                    begun.complete(null);
                    if (pool.update(take) == 0) {
                        throw new StepRefusedException("sold out");
                    }
                })
                .timeout(LONG));
        Await.until("the second attempt", begun::isDone);
        victim.thaw();

        SagaStatus end = saga.await("1", LONG);
        assertThat(end.state()).isEqualTo(State.DONE);
        assertThat(end.results()).containsEntry("take", "1 for me");
    }

    /** The marker of the first attempt is never committed. That of the second one is, but its answer is lost. */
    @ParameterizedTest
    @ValueSource(strings = {"TRADITIONAL", "ORACLE"})
    void onlyACommittedMarkerCountsAtReadUncommitted(String mode) throws Exception {
        var victim = new Victim(Shared.mariaDb(), Point.BEFORE_THE_COMMIT);
        Store store = victim.store;
        Saga saga = victim.freeze(victim.declare(attempt -> take(victim.pool, store)).timeout(LONG));
        var driver = new MariaDbDataSource(store.server().url("stock")
                + "?user=root&transactionIsolation=READ-UNCOMMITTED&initSql=set sql_mode=" + mode);
        Faults faults = new Faults().on("commit", (real, arguments) -> {
            real.call();
            throw new XAException(XAException.XAER_RMFAIL);
        });
        Pool pool = closing(new Pool(triumvir.wrap(store.name(), faults.around(XADataSource.class, driver))));
        work(victim.successor()
                .local("take", pool.source, attempt -> {
                    victim.router.close();
                    take(pool, store);
                })
                .timeout(LONG));

        assertThat(saga.await("1", LONG).state()).isEqualTo(State.DONE);
        assertThat(store.items()).hasSize(1);
    }

    @Test
    void postgresFreesTheLocksOfAPausedWorker() throws Exception {
        var victim = new Victim(Shared.postgres(), Point.BEFORE_THE_MARKER);
        String insert = victim.store.insert("row");
        Saga saga = victim.freeze(victim.declare(attempt -> victim.pool.update(insert)).timeout(Duration.ofSeconds(1)));
        Pool pool = closing(new Pool(wrap(triumvir, victim.store)));
        work(victim.successor().local("take", pool.source, attempt -> pool.update(insert)));

        assertThat(saga.await("1", LONG).state()).isEqualTo(State.DONE);
    }

    private static Database server(String name) {
        return name.equals("postgres") ? Shared.postgres() : Shared.mariaDb();
    }

    private static void take(Pool pool, Store store) throws Exception {
        pool.update(store.insert("take/" + UUID.randomUUID()));
    }

    /** An instance that stops at a point. Then its thread waits, it renews nothing, and no timeout of its own fires. */
    private final class Victim {
        final Store store;
        final Router router;
        final Pool pool;

        private final Point point;
        private final Gateway gateway = gateway();
        private final Triumvir instance = start(owner(gateway.address()));
        private final CompletableFuture<Void> frozen = new CompletableFuture<>();
        private final CountDownLatch thawed;
        private SagaWorkers workers;

        Victim(Database server, Point point) throws Exception {
            this.point = point;
            store = new Store("victim" + Shared.nextNumber(), server, "stock");
            router = closing(new Router(server));
            Faults faults = new Faults().on("commit", (real, arguments) -> {
                reach(Point.BEFORE_THE_COMMIT);
                Object result = real.call();
                reach(Point.AFTER_THE_COMMIT);
                reach(Point.AFTER_THE_REFUSAL);
                return result;
            });
            var source = faults.around(XADataSource.class, router.xaDataSource("stock", ""));
            pool = closing(new Pool(instance.wrap(store.name(), source)));
            thawed = gate();
            gateway.on("renew", request -> Gateway.FORBIDDEN);
        }

        /** A plan that begins with the step {@code take}. */
        SagaBuilder declare(Saga.Action work) {
            return instance.saga(store.name()).threads(1).lease(SHORTEST_LEASE).local("take", pool.source, attempt -> {
                reach(Point.BEFORE_THE_WORK);
                work.run(attempt);
                reach(Point.BEFORE_THE_MARKER);
                if (point == Point.AFTER_THE_REFUSAL) {
                    throw new StepRefusedException("only this worker says no");
                }
            });
        }

        SagaBuilder successor() {
            return triumvir.saga(store.name()).threads(1).lease(LONG);
        }

        /** Starts the saga 1, and returns when this instance has stopped in it. */
        Saga freeze(SagaBuilder declared) {
            Saga saga = successor().build();
            saga.start("1", null);
            workers = declared.build().work((seconds, step) -> transactStep(600, step));
            Await.until(point.toString(), frozen::isDone);
            workers.stop();
            return saga;
        }

        /** Returns when the late attempt has ended. */
        void thaw() {
            thawed.countDown();
            workers.close();
            instance.close();
            pool.close();
        }

        private void reach(Point reached) throws InterruptedException {
            if (reached == point) {
                frozen.complete(null);
                thawed.await();
            }
        }
    }
}
