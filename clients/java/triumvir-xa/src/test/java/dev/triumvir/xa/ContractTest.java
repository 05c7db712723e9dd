package dev.triumvir.xa;

import static dev.triumvir.xa.Outcome.COMMITTED;
import static dev.triumvir.xa.Outcome.ROLLED_BACK;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import dev.triumvir.xa.internal.link.BranchId;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Future;
import javax.sql.XADataSource;
import javax.transaction.xa.XAResource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** The cases of docs/use/contract.md that concern connections, by their numbers. {@link PartsTest} has the others. */
class ContractTest extends Scenario {
    @ParameterizedTest
    @ValueSource(
            strings = {"commit()", "rollback()", "setAutoCommit(true)", "COMMIT", "select 1; rollback", "prepared"})
    void cases1And2And9AStrayEndCommitsNothingEvenIfItIsCaught(String how) throws Exception {
        Triumvir triumvir = start(owner());
        Session orders = connect(triumvir, orders());
        Session stock = connect(triumvir, stock());

        Told told = transact(() -> {
            orders.put("before");
            stock.put("before");
            assertThatThrownBy(() -> {
                        switch (how) {
                            case "commit()" -> orders.sql().commit();
                            case "rollback()" -> orders.sql().rollback();
                            case "setAutoCommit(true)" -> orders.sql().setAutoCommit(true);
                            case "prepared" ->
                                orders.sql().prepareStatement("end").execute();
                            default -> orders.execute(how);
                        }
                    })
                    .isInstanceOf(SQLException.class);
            orders.put("after");
        });

        assertThat(told.outcome()).isEqualTo(ROLLED_BACK);
        assertThat(told.reason()).hasMessageContaining("inside a distributed transaction");
        assertThat(orders().items()).isEmpty();
        assertThat(stock().items()).isEmpty();
    }

    @Test
    void case1MariaDbRefusesAStrayCommitItself() throws Exception {
        Session stock = connect(start(owner()), mariaDb());

        assertThatThrownBy(() -> transact(() -> {
                    stock.put("a");
                    stock.execute("commit");
                }))
                .hasMessageContaining("ACTIVE");

        assertThat(mariaDb().items()).isEmpty();
    }

    @Test
    void case3AConnectionServesOneTransactionAtATime() throws Exception {
        Session orders = connect(start(owner()), orders());

        Told told = transact(() -> {
            orders.put("first");
            assertThatThrownBy(Shared.background(() -> put("second", orders))::get)
                    .hasMessageContaining("cannot enlist");
        });

        assertThat(told.outcome()).isEqualTo(COMMITTED);
        assertThat(orders().items()).containsExactly("first");
    }

    @Test
    void case3ASecondHandleLosesNoWork() throws Exception {
        Session orders = connect(start(owner()), orders());

        transact(() -> {
            orders.put("a");
            orders.sql().close();
            new Session(orders(), orders.xa(), orders.xa().getConnection()).put("b");
        });

        assertThat(orders().items()).containsExactly("a", "b");
    }

    @Test
    void cases4And6AConnectionComesBackAsItWent() throws Exception {
        Triumvir triumvir = start(owner());
        Session orders = connect(triumvir, orders());
        Session stock = connect(triumvir, mariaDb());

        put("a", orders, stock);
        transact(() -> {
            orders.put("rolled back");
            stock.put("rolled back");
            MANAGER.setRollbackOnly();
        });

        for (Session session : List.of(orders, stock)) {
            assertThat(session.sql().getAutoCommit()).isTrue();
            session.execute(session.store().insert("b"));
            assertThat(session.store().items()).containsExactly("a", "b");
        }
    }

    @Test
    void case7AConflictAtTheConnectionsIsolationLevelIsATransientRollback() throws Exception {
        Store store = orders();
        store.server().execute("orders", "create table skew" + number + " (n int)");
        String skew = "insert into skew" + number + " select count(*) from skew" + number;
        XADataSource source = wrap(start(owner()), store);
        Session first = connect(store, source);
        Session second = connect(store, source);
        first.sql().setTransactionIsolation(Connection.TRANSACTION_SERIALIZABLE);
        second.sql().setTransactionIsolation(Connection.TRANSACTION_SERIALIZABLE);

        MANAGER.begin();
        first.enlist();
        first.execute(skew);
        var winner = MANAGER.suspend();
        Told told = transact(() -> {
            second.enlist();
            second.execute(skew);
            winner.commit();
        });

        assertThat(told.outcome()).isEqualTo(ROLLED_BACK);
        assertThat(told.reason().isTransient()).isTrue();
    }

    @Test
    void case8ASuspendedTransactionKeepsItsOwnWork() throws Exception {
        Triumvir triumvir = start(owner());
        XADataSource source = wrap(triumvir, orders());
        Session outer = connect(orders(), source);
        Session inner = connect(orders(), source);
        Session stock = connect(triumvir, stock());

        transact(() -> {
            outer.put("outer");
            var suspended = MANAGER.suspend();
            put("inner", inner, stock);
            MANAGER.resume(suspended);
            MANAGER.setRollbackOnly();
        });

        assertThat(orders().items()).containsExactly("inner");
    }

    @Test
    void case9ASavepointAllowsGoingOn() throws Exception {
        Triumvir triumvir = start(owner());
        Session orders = connect(triumvir, orders());
        Session stock = connect(triumvir, stock());

        Told told = transact(() -> {
            orders.put("a");
            orders.execute("savepoint before");
            assertThatThrownBy(() -> orders.put("a")).isInstanceOf(SQLException.class);
            orders.execute("rollback to before");
            stock.put("a");
        });

        assertThat(told.outcome()).isEqualTo(COMMITTED);
        assertThat(orders().items()).containsExactly("a");
    }

    @Test
    void case12AnInterruptDoesNotStopTheCommit() throws Exception {
        Gateway gateway = gateway();
        Triumvir triumvir = start(owner(gateway.address()));
        Session orders = connect(triumvir, orders());
        Session stock = connect(triumvir, stock());
        Thread committer = Thread.currentThread();
        gateway.loseFirstCommitAnswer(request -> {
            committer.interrupt();
            return gateway.requests("commit").size() < 3 ? Gateway.NO_LEADER : gateway.forward(request);
        });

        Told told = transact(() -> {
            orders.put("a");
            stock.put("a");
            committer.interrupt();
        });

        assertThat(Thread.interrupted()).isTrue();
        assertThat(told.outcome()).isEqualTo(COMMITTED);
        assertThat(stock().items()).containsExactly("a");
    }

    @ParameterizedTest
    @ValueSource(ints = {200, 408, 409, 429, 502})
    void case14AGatewaysOwnAnswerIsNone(int status) throws Exception {
        Gateway gateway = gateway();
        gateway.on(
                "commit",
                request -> gateway.requests("commit").size() == 1
                        ? new Gateway.Answer(status, "{\"ok\": 1}")
                        : gateway.forward(request));
        Triumvir triumvir = start(owner(gateway.address()));

        Told told = put("a", connect(triumvir, orders()), connect(triumvir, stock()));

        assertThat(told.outcome()).isEqualTo(COMMITTED);
        assertThat(gateway.requests("commit")).hasSize(2);
    }

    @Test
    void case15ThreadsShareConnectionsToTheClusterAndConfirmations() throws Exception {
        Gateway gateway = gateway();
        var mayConfirm = new CountDownLatch(1);
        gateway.on("confirm", request -> {
            mayConfirm.await();
            return gateway.forward(request);
        });
        Triumvir triumvir = start(owner(gateway.address()));
        XADataSource orders = wrap(triumvir, orders());
        XADataSource stock = wrap(triumvir, mariaDb());
        List<Future<?>> threads = new ArrayList<>();
        for (int thread = 0; thread < 4; thread++) {
            Session[] sessions = {connect(orders(), orders), connect(mariaDb(), stock)};
            String prefix = thread + "-";
            threads.add(Shared.background(() -> {
                for (int i = 0; i < 10; i++) {
                    assertThat(put(prefix + i, sessions).outcome()).isEqualTo(COMMITTED);
                }
                return null;
            }));
        }
        for (Future<?> thread : threads) {
            thread.get();
        }
        mayConfirm.countDown();
        triumvir.close();

        assertThat(orders().items())
                .hasSize(40)
                .containsExactlyInAnyOrderElementsOf(mariaDb().items());
        assertThat(outside(triumvir, orders().name()).number("owed")).isZero();
        assertThat(gateway.requests("confirm")).hasSizeLessThan(20);
        assertThat(gateway.requests("commit").stream()
                        .map(Gateway.Request::port)
                        .distinct())
                .hasSizeLessThan(20);
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void case18ADeferredConstraintRollsBackWithTheDriversError(boolean isAlone) throws Exception {
        Triumvir triumvir = start(owner());
        Session orders = connect(triumvir, orders());
        Session stock = connect(triumvir, stock());
        orders.execute("create table deferred" + number + " (n int unique deferrable initially deferred)");

        Told told = transact(() -> {
            if (!isAlone) {
                stock.put("a");
            }
            orders.enlist();
            orders.execute("insert into deferred" + number + " values (1), (1)");
        });

        assertThat(told.outcome()).isEqualTo(ROLLED_BACK);
        assertThat(told.reason().isTransient()).isFalse();
        assertThat(told.reason()).rootCause().hasFieldOrPropertyWithValue("SQLState", "23505");
        assertThat(stock().items()).isEmpty();
        assertThat(stock().prepared()).isEmpty();
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void aPoolMayWrapOurResources(boolean isProbedFirst) throws Exception {
        Triumvir triumvir = start(owner());
        Session orders = connect(triumvir, orders());
        Session stock = connect(triumvir, stock());

        Told told = transact(() -> {
            if (isProbedFirst) {
                triumvir.transactionId();
            }
            for (Session session : List.of(orders, stock)) {
                enlist(new Faults().around(XAResource.class, session.xa().getXAResource()));
                session.execute(session.store().insert("a"));
            }
        });

        assertThat(told.outcome()).isEqualTo(COMMITTED);
        assertThat(stock().items()).containsExactly("a");
    }

    @Test
    void anEmptyXidIsRefused() throws Exception {
        XAResource resource = connect(start(owner()), orders()).xa().getXAResource();

        assertThatThrownBy(() -> resource.start(new BranchId("", "", "", "", ""), XAResource.TMNOFLAGS))
                .hasMessageContaining("nodeIdentifier");
    }
}
