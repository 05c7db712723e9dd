package dev.triumvir.xa;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import dev.triumvir.junit.internal.Await;
import java.sql.SQLException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicIntegerArray;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Deadlocks across two databases with plain JTA, where the application sets the lock timeouts. */
class TurnsTest extends SagaScenario {
    private static final int ATTEMPTS = 6;
    private static final int TRANSFERS = 24;
    private static final String GRANTED = "{\"granted\": true, \"jammed_millis\": 0}";
    private static final String JAMMED = "{\"granted\": true, \"jammed_millis\": 600000}";
    private static final String QUEUED = "{\"granted\": false, \"queued\": true, \"jammed_millis\": 0}";

    private final String table = "accounts" + number;
    private final List<Store> stores = List.of(orders(), mariaDb());
    private final List<Pool> pools = new ArrayList<>();
    private final CountDownLatch deadlock = new CountDownLatch(2);
    private final BlockingQueue<String> answers = new LinkedBlockingQueue<>();
    private final List<Gateway.Request> requests = new CopyOnWriteArrayList<>();

    @Test
    void collidingRetriesAllCommit() throws Exception {
        open(triumvir);
        var tasks = IntStream.range(0, TRANSFERS)
                .mapToObj(caller -> Shared.background(() -> retry(caller)))
                .toList();
        for (var task : tasks) {
            assertThat(task.get().outcome()).isEqualTo(Outcome.COMMITTED);
        }
        assertTransferred();
    }

    @Test
    void collidingStepsAllCommit() throws Exception {
        open(triumvir);
        var attempts = new AtomicIntegerArray(TRANSFERS);
        Saga saga = work(declare()
                .threads(TRANSFERS)
                .step("transfer", step -> {
                    int caller = ((Number) step.input()).intValue();
                    if (attempts.incrementAndGet(caller) > ATTEMPTS) {
                        throw new StepRefusedException("too many attempts");
                    }
                    transfer(caller);
                })
                .timeout(LONG));
        IntStream.range(0, TRANSFERS).forEach(caller -> saga.start("t" + caller, caller));
        for (int caller = 0; caller < TRANSFERS; caller++) {
            assertThat(saga.await("t" + caller, LONG).state()).isEqualTo(SagaStatus.State.DONE);
        }
        assertTransferred();
    }

    @Test
    void aReportIsSentOnceAndAJamHoldsUpOnlyItsWork() throws Exception {
        Triumvir client = withScriptedTurns();
        answers.addAll(List.of(QUEUED, JAMMED, GRANTED));
        assertThatThrownBy(() -> client.withTurns("a", () -> transact(this::block))).matches(TurnsTest::isTransient);
        client.withTurns("a", () -> null);

        assertThat(requests).map(Gateway.Request::method).containsExactly("PUT", "PUT", "DELETE");
        assertThat(requests).map(Gateway.Request::path).containsOnly(requests.get(0).path());
        List<String> entered = List.of(place(client, mariaDb().name()), place(client, orders().name()));
        assertThat(body(requests.get(0)).object("blocked").fields())
                .isEqualTo(Map.of("entered", entered, "in_turn", false));
        assertThat(body(requests.get(1)).has("blocked")).isFalse();

        requests.clear();
        client.withTurns("b", () -> client.withTurns("a", () -> null));
        transact(() -> {
            pools.get(0).update("select 1");
            var suspended = MANAGER.suspend();
            client.withTurns("a", () -> null);
            MANAGER.resume(suspended);
        });
        assertThat(requests).isEmpty();

        // The first of these learns that the jam has ended.
        client.withTurns("a", () -> null);
        client.withTurns("a", () -> null);
        assertThat(requests).map(Gateway.Request::method).containsExactly("PUT", "DELETE");
    }

    @Test
    void onlyBlockedWorkThatIsRolledBackIsTransient() throws Exception {
        open(triumvir);
        assertThatThrownBy(() -> triumvir.withTurns("wrong", () -> transact(() -> pools.get(1).update("wrong"))))
                .matches(error -> !isTransient(error));
        assertThatThrownBy(() -> triumvir.withTurns("committed", () -> {
                    transact(() -> pools.get(0).update(orders().insert("a")));
                    return transact(this::block);
                }))
                .matches(error -> !isTransient(error));
        assertThatThrownBy(() -> transact(() -> triumvir.withTurns("joined", this::block)))
                .matches(error -> !isTransient(error));
        MANAGER.setTransactionTimeout(5);
        Work slow = () -> pools.get(0).update("select pg_sleep(600)");
        assertThatThrownBy(() -> triumvir.withTurns("slow", () -> transact(slow))).matches(TurnsTest::isTransient);
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aStepWaitsUntilTheStopOrForHalfOfItsTime(boolean stops) throws Exception {
        Saga saga = withScriptedTurns()
                .saga(kind())
                .lease(LONG)
                .step("transfer", step -> {
                    if (requests.isEmpty()) {
                        block();
                    }
                })
                .timeout(stops ? LONG : Duration.ofSeconds(10))
                .build();
        SagaWorkers workers = saga.work(SagaScenario::transactStep);
        saga.start("a", null);
        Await.until("the request for a turn", () -> !requests.isEmpty());
        if (stops) {
            workers.stop();
        }

        // The request itself would end after 65 seconds.
        assertThat(saga.await("a", Duration.ofMinutes(1)).state()).isEqualTo(SagaStatus.State.DONE);
        // The second attempt has twice the timeout.
        assertThat(body(requests.get(0)).number("wait_millis")).isLessThanOrEqualTo(stops ? 20_000 : 10_000);
        Await.until("the end of the turn", () -> requests.stream().anyMatch(it -> it.method().equals("DELETE")));
    }

    @Test
    void aStepThatMissesItsTurnInAJamDoesNotRun() throws Exception {
        var runs = new CountDownLatch(2);
        Saga saga = withScriptedTurns()
                .saga(kind())
                .lease(LONG)
                .step("transfer", step -> {
                    runs.countDown();
                    block();
                })
                .timeout(Duration.ofSeconds(10))
                .build();
        answers.add("{\"queued\": true, \"jammed_millis\": 600000}");
        saga.work(SagaScenario::transactStep);
        saga.start("a", null);
        Await.until("a second turn", () -> requests.stream().map(Gateway.Request::path).distinct().count() > 1);
        assertThat(runs.getCount()).isOne();
    }

    /** An instance whose requests for turns wait for {@link #answers}. */
    private Triumvir withScriptedTurns() throws Exception {
        Gateway gateway = gateway();
        gateway.on("*", request -> {
            if (!request.path().startsWith("/v1/turns/")) {
                return gateway.forward(request);
            }
            requests.add(request);
            return new Gateway.Answer(200, request.method().equals("PUT") ? answers.take() : "{}");
        });
        Triumvir client = start(owner(gateway.address()));
        open(client);
        return client;
    }

    private void open(Triumvir client) throws SQLException {
        for (Store store : stores) {
            store.server().execute(store.database(), "create table " + table + " as select 0 as n");
            pools.add(closing(new Pool(wrap(client, store))));
        }
        awaitHealthy(client);
    }

    /** Fails as by a lock timeout, in the database that it has entered first. */
    private int block() throws SQLException {
        pools.get(0).update("select 1");
        pools.get(1).update("select 1");
        return pools.get(0).update("do $$ begin raise lock_not_available; end $$");
    }

    private void transfer(int caller) throws Exception {
        for (int at : List.of(caller % 2, 1 - caller % 2)) {
            pools.get(at).update(at == 0 ? "set lock_timeout = '2s'" : "set innodb_lock_wait_timeout = 2");
            pools.get(at).update("update " + table + " set n = n + 1");
            deadlock.countDown();
            deadlock.await();
            Thread.sleep(20);
        }
    }

    private Told retry(int caller) throws Exception {
        for (int attempt = 1; ; attempt++) {
            try {
                return triumvir.withTurns("transfer", () -> transact(() -> transfer(caller)));
            } catch (SQLException e) {
                if (attempt == ATTEMPTS || !isTransient(e)) {
                    throw e;
                }
            }
        }
    }

    private static boolean isTransient(Throwable error) {
        return TriumvirException.find(error).filter(TriumvirException::isTransient).isPresent();
    }

    private void assertTransferred() throws SQLException {
        for (Store store : stores) {
            assertThat(store.server().query(store.database(), "select n from " + table))
                    .containsExactly(Integer.toString(TRANSFERS));
        }
    }
}
