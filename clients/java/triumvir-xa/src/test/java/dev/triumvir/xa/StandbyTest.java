package dev.triumvir.xa;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import dev.triumvir.junit.internal.Await;
import dev.triumvir.servers.Replicated;
import dev.triumvir.xa.SagaStatus.State;
import java.sql.SQLTransientConnectionException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.Future;
import javax.sql.XADataSource;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;

/** Rules 21 and 22: the synchronous standby is cut off, and an operator cancels the waits for it. */
class StandbyTest extends SagaScenario {
    private final Faults faults = new Faults();

    private Replicated pair;
    private Store store;
    private Triumvir owner;
    private XADataSource source;
    private Session orders;

    /** Takes {@code postgres}, or a wait point of MariaDB. */
    private void begin(String server) throws Exception {
        boolean isPostgres = server.equals("postgres");
        pair = closing(Replicated.start(isPostgres ? server : "mariadb"));
        if (!isPostgres) {
            pair.first.execute("mysql", "set global rpl_semi_sync_master_wait_point = " + server);
        }
        connect();
    }

    private void connect() throws Exception {
        store = new Store("replicated" + number, Shared.create(pair.first, "stock"), "stock");
        // In MariaDB, a statement that is in doubt waits for all this time.
        owner = start(owner().commitTimeout(Duration.ofSeconds(10)));
        source = owner.wrap(store.name(), faults.around(XADataSource.class, pair.router.xaDataSource("stock", "")));
        orders = connect(owner, orders());
        awaitHealthy(owner);
    }

    private void cancelUntil(Callable<Boolean> isOver) {
        Await.until("the end of the waits", () -> {
            pair.cancelWaits();
            return isOver.call();
        });
    }

    private <T> T cancelling(Callable<T> work) throws Exception {
        Future<T> result = Shared.background(work);
        cancelUntil(result::isDone);
        return result.get();
    }

    private Store failOver() throws Exception {
        pair.first.kill();
        pair.promote();
        pair.router.switchTo(pair.second);
        return new Store(store.name(), pair.second, "stock");
    }

    @ParameterizedTest
    @ValueSource(strings = {"postgres", "AFTER_COMMIT", "AFTER_SYNC"})
    void rule21WhatTheStandbyLacksIsNotCommitted(String server) throws Exception {
        begin(server);
        Session first = connect(store, source);
        Session second = connect(store, source);
        pair.cutOff();

        Future<Told> single = Shared.background(() -> put("single", second));
        Told both = cancelling(() -> put("both", orders, first));

        assertThat(both.outcome()).isEqualTo(Outcome.ROLLED_BACK);
        assertThat(orders().items()).isEmpty();
        assertThat(cancelling(single::get).outcome()).isEqualTo(Outcome.UNKNOWN);
    }

    @ParameterizedTest
    @ValueSource(strings = {"synchronous_commit = local", "synchronous_commit = off", "client_min_messages = error"})
    void rule21NoSettingOfTheSessionSkipsTheStandby(String setting) throws Exception {
        begin("postgres");
        pair.first.execute("stock", "create procedure configure() language sql as 'set " + setting + "'");
        Session session = connect(store, source);
        session.execute("call configure()");
        Session single = connect(store, source);
        single.execute("call configure()");
        assertThat(put("alone", single).outcome()).isEqualTo(Outcome.COMMITTED);
        assertThat(put("before", orders, session).outcome()).isEqualTo(Outcome.COMMITTED);
        pair.cutOff();

        assertThat(cancelling(() -> put("after", orders, session)).outcome()).isEqualTo(Outcome.ROLLED_BACK);
        assertThat(cancelling(() -> put("single", single)).outcome()).isEqualTo(Outcome.UNKNOWN);
    }

    @ParameterizedTest
    @ValueSource(strings = {"postgres", "AFTER_COMMIT"})
    void checkedCommitsAndReadersKeepTheirConnection(String server) throws Exception {
        begin(server);
        commitAndRead();
    }

    @Test
    @Tag("long")
    void soDoTheyInMySql() throws Exception {
        pair = closing(Replicated.start("mysql"));
        connect();
        commitAndRead();
    }

    private void commitAndRead() throws Exception {
        Session session = connect(store, source);
        for (boolean autoCommit : List.of(true, false)) {
            session.sql().setAutoCommit(autoCommit);
            Told read = transact(() -> {
                orders.put("read " + autoCommit);
                session.enlist();
                session.sql().createStatement().executeQuery("select * from items").close();
            });
            assertThat(List.of(read, put("one " + autoCommit, session), put("two " + autoCommit, orders, session)))
                    .containsOnly(new Told(Outcome.COMMITTED, null));
            assertThat(session.sql().getAutoCommit()).isEqualTo(autoCommit);
        }
        assertThat(failOver().items()).hasSize(4);
    }

    @ParameterizedTest
    @ValueSource(strings = {"postgres", "AFTER_COMMIT", "AFTER_SYNC"})
    void rule22ACommitIsOwedUntilTheStandbyHasIt(String server) throws Exception {
        String place = commitWithoutStandby(server);
        assertThat(owed(place)).hasSize(1);

        Store promoted = failOver();
        recover(survivor(), promoted);
        assertThat(promoted.items()).containsExactly("a");
    }

    @ParameterizedTest
    @ValueSource(strings = {"postgres", "AFTER_COMMIT"})
    void rule22ItIsConfirmedWhenTheStandbyIsBack(String server) throws Exception {
        String place = commitWithoutStandby(server);
        pair.rejoin();

        Await.until("the confirmation", () -> {
            pair.first.execute("stock", store.insert(UUID.randomUUID().toString()));
            return owed(place).isEmpty();
        });
    }

    @KeptAndBroken(in = "Recovery", replace = "line.awaitStandby()", with = "true")
    void rule22AScanAloneProvesNothing(boolean kept) throws Exception {
        assertThat(owed(commitWithoutStandby("postgres"))).hasSize(kept ? 1 : 0);
    }

    @KeptAndBroken(in = "MariaDbLink", replace = "pseudo_slave_mode = 1", with = "pseudo_slave_mode = 0")
    void rule21APrepareWaitsAtMariaDbsDefaultWaitPoint(boolean kept) throws Exception {
        begin("AFTER_COMMIT");
        Session session = connect(store, source);
        pair.cutOff();
        Future<Told> told = Shared.background(() -> put("a", orders, session));
        Await.until("a wait", () -> !pair.waits().isEmpty());

        Store promoted = failOver();
        assertThat(told.get().outcome()).isEqualTo(kept ? Outcome.ROLLED_BACK : Outcome.COMMITTED);
        assertThat(promoted.prepared()).isEmpty();
    }

    @Test
    void aCommitThatIsGivenUpLeavesNoSessionInPostgres() throws Exception {
        assertThat(cutOffBeforeCommit("postgres").get().outcome()).isEqualTo(Outcome.COMMITTED);

        Await.until("the end of the wait", () -> pair.waits().isEmpty());
        assertThat(owed(place(owner, store.name()))).hasSize(1);
    }

    @Test
    @Tag("long")
    void preparesThatTimeOutDoNotUseUpTheConnectionsOfMySql() throws Exception {
        pair = closing(Replicated.start("mysql"));
        connect();
        pair.cutOff();
        String waiting = "select id from information_schema.processlist where info like 'XA PREPARE%'";
        while (pair.first.query("mysql", waiting).size() < 16) {
            timeOutInPrepares();
        }

        assertThatThrownBy(() -> connect(store, source)).isInstanceOf(SQLTransientConnectionException.class);
        pair.router.switchTo(pair.second);
        pair.promote();
        assertThat(put("a", connect(store, source)).outcome()).isEqualTo(Outcome.COMMITTED);
    }

    private void timeOutInPrepares() throws Exception {
        List<Session> sessions = new ArrayList<>();
        while (sessions.size() < 8) {
            sessions.add(connect(store, source));
        }
        var all = sessions.stream()
                .map(session -> Shared.background(() -> {
                    MANAGER.setTransactionTimeout(1);
                    return transact(() -> {
                        session.put(UUID.randomUUID().toString());
                        // With a known id, one branch needs two phases, too.
                        var _ = owner.transactionId();
                    });
                }))
                .toList();
        Await.until("the timeouts", () -> all.stream().allMatch(Future::isDone));
    }

    /** The standby has the prepare only. */
    private Future<Told> cutOffBeforeCommit(String server) throws Exception {
        begin(server);
        Session session = connect(store, source);
        faults.freezeBefore("commit");
        Future<Told> told = Shared.background(() -> put("a", orders, session));
        faults.awaitFrozen();
        pair.cutOff();
        faults.thaw();
        return told;
    }

    /** Returns the place, after its owner and recovery could have confirmed. */
    private String commitWithoutStandby(String server) throws Exception {
        Future<Told> told = cutOffBeforeCommit(server);
        assertThat(cancelling(told::get).outcome()).isEqualTo(Outcome.COMMITTED);
        assertThat(store.items()).containsExactly("a");
        awaitConfirmed(owner);
        var scans = new Faults();
        start(confirmer()).wrap(store.name(), scans.around(XADataSource.class, pair.router.xaDataSource("stock", "")));
        cancelUntil(() -> scans.count("recover") > 4);
        return place(owner, store.name());
    }

    @ParameterizedTest
    @CsvSource({
        "postgres, select 1",
        "postgres, set synchronous_commit = local; set client_min_messages = error",
        "AFTER_COMMIT, do 0",
        "AFTER_SYNC, do 0"
    })
    void aLocalStepThatTheStandbyLacksRunsAgain(String server, String setting) throws Exception {
        begin(server);
        Pool pool = closing(new Pool(source));
        Saga saga = work(owner.saga(kind())
                .lease(LONG)
                .local("write", pool.source, attempt -> {
                    pool.update(setting);
                    pool.update(store.insert(attempt.sagaKey()));
                })
                .timeout(LONG)
                .pause(SOON)
                .pauseMax(SOON));
        run(saga, "1");
        pair.cutOff();
        saga.start("2", null);
        cancelUntil(() -> {
            SagaStatus now = saga.find("2").orElseThrow();
            return now.state() == State.DONE || now.failed().size() >= 2;
        });

        Store promoted = failOver();
        assertThat(saga.await("2", LONG).state()).isEqualTo(State.DONE);
        assertThat(promoted.items()).containsExactly("1", "2");
    }
}
