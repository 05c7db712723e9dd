package dev.triumvir.xa;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import dev.triumvir.junit.internal.Await;
import dev.triumvir.servers.Database;
import dev.triumvir.servers.MariaDb;
import dev.triumvir.servers.MySql;
import dev.triumvir.xa.SagaStatus.State;
import dev.triumvir.xa.internal.support.Log;
import java.math.BigDecimal;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.BiConsumer;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import javax.sql.DataSource;
import javax.transaction.xa.XAException;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.postgresql.xa.PGXADataSource;

/** Local steps while their worker lives. {@link LocalFaultsTest} kills and pauses it. */
class LocalStepsTest extends SagaScenario {
    private final Faults faults = new Faults();
    private Store store;
    private Pool pool;

    @ParameterizedTest
    @ValueSource(strings = {"postgres", "mariadb"})
    void commitsWithoutAPrepareAndIsCompensated(String server) throws Exception {
        open(server);
        var price = new BigDecimal("12345678901234567890.01");
        Saga saga = work(declare()
                .threads(1)
                .local("reserve", pool.source, attempt -> {
                    insert("reserve");
                    attempt.setResult(Map.of("price", price, "name", "'?😀\u0000"));
                })
                .undo(attempt -> insert("release"))
                .timeout(LONG)
                .local("ship", pool.source, attempt -> {
                    insert("ship");
                    throw new StepRefusedException("no 'road' 😀");
                })
                .timeout(LONG));

        SagaStatus end = run(saga, "'?😀");
        assertThat(end.state()).isEqualTo(State.UNDONE);
        assertThat(end.cause().orElseThrow()).contains("no 'road' 😀");
        assertThat(end.results()).containsEntry("reserve", Map.of("price", price, "name", "'?😀\u0000"));
        assertThat(committed()).containsExactly("release", "reserve");
        assertThat(markers("saga")).hasSize(3).containsOnly(kind() + "/'?😀");
        assertThat(faults.count("prepare")).isZero();
        // The second is that of the sweep.
        assertThat(pool.opened()).isLessThanOrEqualTo(2);
    }

    @ParameterizedTest
    @ValueSource(strings = {"postgres", "mariadb"})
    void mistakesCommitNothing(String server) throws Exception {
        open(server);
        Store orders = orders();
        Pool other = closing(new Pool(wrap(triumvir, orders)));
        Map<String, Work> mistakes = new HashMap<>(Map.of(
                "cannot also use the connection to orders", () -> other.update(orders.insert("other")),
                "cannot add a part", () -> assertThatThrownBy(() -> triumvir.publish("events", "to", "data")),
                "use the Outbox", () -> triumvir.publish("events", "to", "data"),
                "cannot start a saga", () -> triumvir.saga("child" + number).build().start("1", null),
                "cannot have a transaction id", triumvir::transactionId,
                "must not commit", MANAGER::commit,
                "commit() on the connection", () -> pool.source.getConnection().commit()));
        mistakes.put("cannot signal a saga", () -> declare().build().signal("1", Signal.of("a", 1).inTransaction()));
        if (server.equals("postgres")) {
            mistakes.put("COMMIT or ROLLBACK", () -> assertThatThrownBy(() -> pool.update("commit")));
            mistakes.put("has caught the error", () -> assertThatThrownBy(() -> pool.update("select 1 / 0")));
        } else {
            mistakes.put("XAER_RMFAIL", () -> pool.update("commit"));
        }
        Saga saga = work(declare()
                .local("only", pool.source, attempt -> {
                    insert(attempt.failures() == 0 ? "wrong" : "right");
                    if (attempt.failures() == 0) {
                        mistakes.get(attempt.sagaKey()).run();
                    }
                })
                .timeout(LONG));
        mistakes.keySet().forEach(key -> saga.start(key, null));

        for (String key : mistakes.keySet()) {
            assertThat(saga.await(key, LONG).failed().get(0).error()).contains(key);
        }
        assertThat(committed()).hasSize(mistakes.size()).containsOnly("right");
        assertThat(orders.items()).isEmpty();
    }

    @ParameterizedTest
    @ValueSource(strings = {"postgres", "mariadb"})
    void aUniqueViolationAndALargeResultAreFatalUntilTheCancel(String server) throws Exception {
        open(server);
        Saga saga = work(declare()
                .local("only", pool.source, attempt -> {
                    pool.update(store.insert(attempt.sagaKey()));
                    attempt.setResult("x".repeat(20_000));
                })
                .timeout(LONG));
        pool.update(store.insert("twice"));
        saga.start("twice", null);
        saga.start("large", null);

        assertThat(awaitStuck(saga, "twice").failed()).hasSize(3);
        assertThat(awaitStuck(saga, "large").failed()).hasSize(1);
        assertThat(markers("id")).isEmpty();
        saga.cancel("large");
        assertThat(saga.await("large", LONG).state()).isEqualTo(State.UNDONE);
        assertThat(store.items()).containsExactly("twice");
    }

    @Test
    void aValueThatTheClusterWouldRefuseCommitsNothing() throws Exception {
        open("postgres");
        Map<String, Object> wrong = Map.of(
                "surrogate", "cut \uD83D",
                "half", Map.of("\uDE00", 1),
                "32 levels", nest(33, 1),
                "same text", Map.of("DONE", 1, State.DONE, 2));
        Map<String, BiConsumer<Attempt, Object>> uses = Map.of(
                "result", Attempt::setResult,
                "child", (attempt, value) -> attempt.startChild("child" + number, "1", value),
                "later", (attempt, value) -> {
                    throw new LaterException(LONG, value);
                });
        Saga saga = work(declare()
                .local("only", pool.source, attempt -> {
                    insert(attempt.sagaKey());
                    if (attempt.input() instanceof List<?> names) {
                        uses.get(names.get(0)).accept(attempt, wrong.get(names.get(1)));
                    }
                    attempt.setResult(nest(32, List.of()));
                })
                .timeout(LONG));

        for (String how : uses.keySet()) {
            for (String text : wrong.keySet()) {
                saga.start(how + text, List.of(how, text));
                assertThat(awaitStuck(saga, how + text).failed().get(0).error()).contains(text);
            }
        }
        assertThat(run(saga, "good").results()).containsEntry("only", nest(32, List.of()));
        assertThat(committed()).containsExactly("good");
    }

    @Test
    void aMarkerThatTheClusterRefusesIsFatal() throws Exception {
        open("postgres");
        Saga saga = work(declare()
                .local("second", pool.source, attempt -> store.server().query(store.database(), """
                        insert into triumvir_step values ('%s', 'other', 0, '', '', false, '"cut \\uD83D"') returning id
                        """.formatted(attempt.idempotencyKey())))
                .timeout(LONG));
        saga.start("local", null);

        assertThat(awaitStuck(saga, "local").tookEffect()).isTrue();
    }

    @Test
    void theClusterHandsOutTheSqlOnce() throws Exception {
        Gateway gateway = gateway();
        gateway.on("markers", request ->
                new Gateway.Answer(200, gateway.forward(request).body().replace("{step}", "upper({step})")));
        Triumvir instance = start(owner(gateway.address()));
        Pool own = closing(new Pool(wrap(instance, orders())));
        Saga saga = work(instance.saga(kind()).lease(LONG).local("take", own.source, NOTHING).timeout(LONG));
        run(saga, "1");
        run(saga, "2");

        assertThat(Shared.postgres().query("orders", "select step from triumvir_step where kind = '" + kind() + "'"))
                .containsExactly("TAKE", "TAKE");
        assertThat(gateway.requests("markers")).hasSize(1);
    }

    private static Object nest(int levels, Object value) {
        return levels == 0 ? value : List.of(nest(levels - 1, value));
    }

    @ParameterizedTest
    @ValueSource(strings = {"postgres", "mariadb"})
    void noMarkerCommitsAfterADeadlockThatTheCodeHasCaught(String server) throws Exception {
        open(server);
        deadlock();
    }

    @Test
    @Tag("long")
    void norInMySql() throws Exception {
        open(new Store("mysql" + number, Shared.create(closing(MySql.start()), "stock"), "stock"));
        deadlock();
    }

    private void deadlock() throws Exception {
        pool.update(store.insert("a"));
        pool.update(store.insert("b"));
        String lock = "select item from items where item = '" + store.name() + ":%s' for update";
        var both = new CountDownLatch(2);
        Saga saga = work(declare()
                .local("only", pool.source, attempt -> {
                    insert("work of " + attempt.sagaKey());
                    if (attempt.failures() == 0) {
                        pool.update(lock.formatted(attempt.sagaKey()));
                        both.countDown();
                        both.await();
                        Log.quietly(() -> pool.update(lock.formatted(attempt.input())));
                    }
                })
                .timeout(LONG));
        saga.start("a", "b");
        saga.start("b", "a");

        assertThat(saga.await("a", LONG).failed().size() + saga.await("b", LONG).failed().size()).isOne();
        assertThat(committed()).containsExactly("a", "b", "work of a", "work of b");
    }

    @Test
    void aRefusedCompensationLeavesNoMarkerAndRunsAgainAtTheRetry() throws Exception {
        open("postgres");
        var isRepaired = new AtomicBoolean();
        Saga saga = work(declare()
                .local("reserve", pool.source, NOTHING)
                .undo(attempt -> {
                    insert("release");
                    if (!isRepaired.get()) {
                        throw new StepRefusedException("the shelf is full");
                    }
                })
                .waitFor("go", INSTANT));
        saga.start("1", null);
        awaitStuck(saga, "1");
        isRepaired.set(true);
        Shared.cluster().run("saga", "retry", kind() + "/1");

        assertThat(saga.await("1", LONG).state()).isEqualTo(State.UNDONE);
        assertThat(committed()).containsExactly("release");
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void theMarkerSettlesAnUnknownCommit(boolean arrives) throws Exception {
        open("mariadb");
        var isFirst = new AtomicBoolean(true);
        faults.on("commit", (real, arguments) -> {
            boolean fails = isFirst.getAndSet(false);
            Object result = arrives || !fails ? real.call() : null;
            if (fails) {
                throw new XAException(XAException.XAER_RMFAIL);
            }
            return result;
        });
        Saga saga = work(declare()
                .local("only", pool.source, attempt -> insert("once"))
                .attempts(1)
                .timeout(LONG));

        assertThat(run(saga, "1").state()).isEqualTo(arrives ? State.DONE : State.UNDONE);
        assertThat(committed()).hasSize(arrives ? 1 : 0);
    }

    @ParameterizedTest
    @ValueSource(strings = {"postgres", "mariadb"})
    void anOldAttemptCommitsNothing(String server) throws Exception {
        open(server);
        Gateway gateway = gateway();
        gateway.on(kind(), request -> {
            Gateway.Answer answer = gateway.forward(request);
            String old = "\"at_millis\":" + (System.currentTimeMillis() - 2 * NEVER.toMillis());
            return answer.body().matches("(?s).*\"failures\": ?0.*")
                    ? new Gateway.Answer(answer.status(), answer.body().replaceAll("\"at_millis\": ?\\d+", old))
                    : answer;
        });
        Triumvir behind = start(owner(gateway.address()));
        pool = closing(new Pool(wrap(behind, store)));
        Saga saga = work(behind.saga(kind())
                .lease(LONG)
                .local("only", pool.source, attempt -> insert("run " + attempt.failures()))
                .timeout(LONG));

        assertThat(run(saga, "1").failed().get(0).error()).contains("more than a day old");
        assertThat(committed()).containsExactly("run 1");
    }

    @ParameterizedTest
    @ValueSource(strings = {"postgres", "mariadb"})
    void workersCreateTheTableAndDeleteOnlyExpiredMarkers(String server) throws Exception {
        createAndSweep(server.equals("postgres") ? Shared.postgres() : Shared.mariaDb());
    }

    @Test
    @Tag("long")
    void soDoTheyInMySql() throws Exception {
        createAndSweep(closing(MySql.start()));
    }

    @Test
    void soDoTheyWithABinaryLogOfStatements() throws Exception {
        createAndSweep(closing(MariaDb.start("--log-bin=log", "--sync-binlog=1", "--binlog-format=STATEMENT")));
    }

    private void createAndSweep(Database server) throws Exception {
        open(new Store("new" + number, Shared.create(server, "new" + number), "new" + number));
        Saga racing = triumvir.saga("racing" + number)
                .lease(LONG)
                .local("only", pool.source, NOTHING)
                .timeout(LONG)
                .build();
        IntStream.range(0, 4).forEach(key -> racing.start("key" + key, null));
        racing.work(SagaScenario::transactStep);
        for (int key = 0; key < 4; key++) {
            assertThat(racing.await("key" + key, LONG).failed()).isEmpty();
        }
        plant(kind(), "expired", 8, 1200);
        plant(kind(), "young", 6, 1);
        plant("another", "foreign", 8, 1);
        run(work(declare().local("only", pool.source, NOTHING)), "1");

        Await.until("the sweep", () -> !markers("step").contains("expired"));
        assertThat(server.query(store.database(), "select distinct step from triumvir_step"))
                .containsExactlyInAnyOrder("only", "young", "foreign");
    }

    @Test
    void aUserNeedsNoRightToCreateATableThatExists() throws Exception {
        String name = "clerk" + number;
        Database server = Shared.create(Shared.postgres(), name);
        server.execute(name, "create user " + name, "revoke create on schema public from public");
        var source = (PGXADataSource) server.xaDataSource(name);
        source.setUser(name);
        DataSource clerk = closing(new Pool(triumvir.wrap(name, source))).source;
        Saga saga = work(declare().local("only", clerk, NOTHING).pauseMax(SOON));
        saga.start("1", null);
        awaitError(saga, "1", "cannot create the table triumvir_step");

        open(new Store("admin" + number, server, name));
        run(work(triumvir.saga("migration" + number).local("only", pool.source, NOTHING)), "1");
        server.execute(name, "grant select, insert, delete on triumvir_step to " + name);
        assertThat(saga.await("1", LONG).state()).isEqualTo(State.DONE);
    }

    @Test
    void theMarkerDoesNotFollowTheStepToAnotherSchema() throws Exception {
        open("postgres");
        Saga saga = work(declare()
                .local("only", pool.source, attempt -> pool.update("set local search_path = pg_catalog"))
                .timeout(LONG)
                .attempts(1));

        assertThat(run(saga, "1").state()).isEqualTo(State.DONE);
    }

    @Test
    void aDataSourceOutsideJtaIsRefusedBeforeTheCodeRuns() throws Exception {
        open("mariadb");
        var plain = (DataSource) store.server().xaDataSource(store.database());
        Saga saga = work(declare().local("only", plain, attempt -> {
            try (Connection connection = plain.getConnection()) {
                connection.createStatement().execute(store.insert("autocommitted"));
            }
        }));
        saga.start("1", null);

        awaitError(saga, "1", "must join JTA transactions");
        assertThat(store.items()).isEmpty();
    }

    private void open(String server) throws SQLException {
        open(server.equals("postgres") ? stock() : mariaDb());
    }

    private void open(Store opened) throws SQLException {
        store = opened;
        pool = closing(new Pool(wrap(triumvir, store, faults)));
    }

    /** Each run inserts a new row. */
    private void insert(String text) throws SQLException {
        pool.update(store.insert(text + "/" + UUID.randomUUID()));
    }

    private List<String> committed() throws SQLException {
        return store.items().stream().map(item -> item.replaceFirst("/.*", "")).toList();
    }

    private List<String> markers(String column) throws SQLException {
        return store.server()
                .query(store.database(), "select " + column + " from triumvir_step where kind = '" + kind() + "'");
    }

    private void plant(String kind, String step, int daysOld, int count) throws SQLException {
        long millis = System.currentTimeMillis() - daysOld * NEVER.toMillis();
        String rows = IntStream.range(0, count)
                .mapToObj(row -> "('%s', '%s', %d, '', '%s', false, '1')".formatted(step + row, kind, millis, step))
                .collect(Collectors.joining(","));
        pool.update("insert into triumvir_step values " + rows);
    }
}
