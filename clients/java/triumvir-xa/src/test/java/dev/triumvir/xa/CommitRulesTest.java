package dev.triumvir.xa;

import static dev.triumvir.xa.Outcome.COMMITTED;
import static dev.triumvir.xa.Outcome.ROLLED_BACK;
import static dev.triumvir.xa.Outcome.UNKNOWN;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.assertj.core.api.Assertions.catchThrowable;

import dev.triumvir.junit.internal.Await;
import dev.triumvir.servers.Database;
import dev.triumvir.servers.MariaDb;
import dev.triumvir.servers.Router;
import dev.triumvir.xa.internal.link.Failures;
import dev.triumvir.xa.internal.link.BranchId;
import jakarta.transaction.RollbackException;
import java.sql.SQLException;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import javax.sql.ConnectionEvent;
import javax.sql.ConnectionEventListener;
import javax.sql.XADataSource;
import javax.transaction.xa.XAException;
import javax.transaction.xa.XAResource;
import javax.transaction.xa.Xid;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Rules 1 to 8. */
class CommitRulesTest extends Scenario {
    @KeptAndBroken(in = "Member", replace = "branch.id, TMNOFLAGS", with = "branch.id, flags")
    void rule1EachConnectionHasItsOwnBranch(boolean kept) throws Exception {
        XADataSource source = wrap(start(owner()), mariaDb());
        Session first = connect(mariaDb(), source);
        Session second = connect(mariaDb(), source);

        Throwable error = catchThrowable(() -> transact(() -> {
            first.put("a");
            second.put("b");
        }));

        assertThat(error == null).isEqualTo(kept);
        assertThat(mariaDb().items()).isEqualTo(kept ? List.of("a", "b") : List.of());
    }

    @Test
    void rule1TheDriverSeesNoSuspendAndNoJoin() throws Exception {
        var faults = new Faults();
        Session orders = connect(start(owner()), orders(), faults);

        Told told = transact(() -> {
            orders.put("a");
            MANAGER.getTransaction().delistResource(orders.xa().getXAResource(), XAResource.TMSUSPEND);
            orders.put("b");
            MANAGER.getTransaction().delistResource(orders.xa().getXAResource(), XAResource.TMSUCCESS);
            orders.put("c");
        });

        assertThat(told.outcome()).isEqualTo(COMMITTED);
        assertThat(orders().items()).containsExactly("a", "b", "c");
        assertThat(List.of(faults.count("start"), faults.count("end"))).containsExactly(1, 1);
    }

    @KeptAndBroken(in = "Front", replace = "rollback(outer);", with = "if (true) return XA_OK;")
    void rule2AResourceThatIsNotWrappedIsRefused(boolean kept) throws Exception {
        Session orders = connect(start(owner()), orders());
        Session bare = connect(stock(), Shared.postgres().xaDataSource("stock"));

        Told told = put("a", orders, bare);

        // Without the rule, only Narayana's memory knew the decision.
        assertThat(told.outcome()).isEqualTo(kept ? ROLLED_BACK : COMMITTED);
        if (kept) {
            assertThat(told.reason()).hasMessageContaining("not wrapped");
            assertThat(orders().items()).isEmpty();
            assertThat(stock().items()).isEmpty();
        }
    }

    @KeptAndBroken(in = "Branch", replace = "member.link.checkIntact();", with = "")
    void rule3ACaughtErrorOfPostgresRollsBackEverything(boolean kept) throws Exception {
        Triumvir triumvir = start(owner());
        Session orders = connect(triumvir, orders());
        Session stock = connect(triumvir, mariaDb());

        Told told = transact(() -> {
            orders.put("a");
            assertThatThrownBy(() -> orders.execute("select 1/0")).isInstanceOf(SQLException.class);
            stock.put("a");
        });

        assertThat(told.outcome()).isEqualTo(kept ? ROLLED_BACK : COMMITTED);
        assertThat(orders().items()).isEmpty();
        assertThat(mariaDb().items()).hasSize(kept ? 0 : 1);
    }

    @KeptAndBroken(in = "Transaction", replace = "XAException.XAER_RMFAIL", with = "XAException.XAER_RMERR")
    void rule4AnErrorInOnePhaseIsUnknown(boolean kept) throws Exception {
        Faults faults = new Faults().on("commit", (real, arguments) -> {
            real.call();
            throw new XAException(XAException.XAER_RMERR);
        });

        Told told = put("a", connect(start(owner()), orders(), faults));

        assertThat(orders().items()).containsExactly("a");
        assertThat(told.outcome()).isEqualTo(kept ? UNKNOWN : ROLLED_BACK);
        assertThat(told.reason().transactionId())
                .as("the cluster would call this id aborted")
                .isEmpty();
    }

    @Test
    void rule4OneWriterNeverCallsTheCluster() throws Exception {
        Gateway gateway = gateway();
        Triumvir triumvir = start(owner(gateway.address()));
        var writes = new Faults();
        Session orders = connect(triumvir, orders(), writes);
        Session reader =
                connect(triumvir, mariaDb(), new Faults().on("prepare", (real, arguments) -> XAResource.XA_RDONLY));

        assertThat(put("a", orders).outcome()).isEqualTo(COMMITTED);
        assertThat(transact(() -> {
                            reader.enlist();
                            orders.put("b");
                        })
                        .outcome())
                .isEqualTo(COMMITTED);

        assertThat(orders().items()).containsExactly("a", "b");
        assertThat(writes.count("prepare")).isZero();
        assertThat(gateway.requests("commit")).isEmpty();
    }

    @Test
    void rule4AReadOnlyConnectionToPostgresLeavesNothingPrepared() throws Exception {
        Triumvir triumvir = start(owner());
        Session reader = connect(triumvir, orders());
        Session stock = connect(triumvir, stock());
        reader.sql().setReadOnly(true);

        Told told = transact(() -> {
            reader.enlist();
            reader.execute("select count(*) from items");
            stock.put("a");
        });

        assertThat(told.outcome()).isEqualTo(COMMITTED);
        assertThat(orders().prepared()).isEmpty();
    }

    @KeptAndBroken(in = "Transaction", replace = "decision.outcome() == Outcome.UNKNOWN", with = "false")
    void rule5OnlyTheClusterAllowsARollback(boolean kept) throws Exception {
        Gateway gateway = gateway();
        gateway.loseFirstCommitAnswer(request -> Gateway.FORBIDDEN);
        Triumvir triumvir = start(owner(gateway.address()));

        Told told = put("a", connect(triumvir, orders()), connect(triumvir, mariaDb()));
        recover(survivor(), orders(), mariaDb());

        assertThat(triumvir.abort(told.reason().transactionId().orElseThrow())).isEqualTo(COMMITTED);
        assertThat(told.outcome()).isEqualTo(kept ? UNKNOWN : ROLLED_BACK);
        assertThat(orders().items()).hasSize(kept ? 1 : 0);
        assertThat(mariaDb().items()).hasSize(kept ? 1 : 0);
    }

    @Test
    void rule5ARequestThatWasNeverAppliedAllowsIt() throws Exception {
        Gateway gateway = gateway();
        gateway.on("commit", request -> gateway.requests("commit").size() < 3 ? Gateway.NO_LEADER : Gateway.FORBIDDEN);
        Triumvir triumvir = start(owner(gateway.address()));

        Told told = put("a", connect(triumvir, orders()), connect(triumvir, stock()));

        assertThat(told.outcome()).isEqualTo(ROLLED_BACK);
        assertThat(told.reason()).hasMessageContaining("refused by the test");
        assertThat(gateway.requests("commit")).hasSize(3);
        assertThat(orders().prepared()).isEmpty();
        assertThat(stock().prepared()).isEmpty();
    }

    @KeptAndBroken(
            in = "Transaction",
            replace = "if (isBound) {",
            with = "if (resources.size() < branches.size()) throw rollBack(\"\", true, null); if (isBound) {")
    void rule6ACommitIsASuccessEvenIfABranchFails(boolean kept) throws Exception {
        Triumvir triumvir = start(owner());
        Session orders = connect(triumvir, orders(), new Faults().fail("commit", XAException.XAER_RMFAIL));

        Told told = put("a", orders, connect(triumvir, stock()));
        recover(survivor(), orders());

        assertThat(orders().items()).containsExactly("a");
        assertThat(stock().items()).containsExactly("a");
        assertThat(told.outcome()).isEqualTo(kept ? COMMITTED : ROLLED_BACK);
    }

    @KeptAndBroken(in = "Branch", replace = "void abandon() {", with = "void abandon() { if (true) return;")
    void rule7AFailureClosesTheConnection(boolean kept) throws Exception {
        Triumvir triumvir = start(owner());
        Session stock = connect(triumvir, mariaDb(), new Faults().fail("commit", XAException.XAER_RMFAIL));
        List<ConnectionEvent> errors = new CopyOnWriteArrayList<>();
        stock.xa().addConnectionEventListener(new ConnectionEventListener() {
            @Override
            public void connectionClosed(ConnectionEvent event) {}

            @Override
            public void connectionErrorOccurred(ConnectionEvent event) {
                errors.add(event);
            }
        });

        put("a", connect(triumvir, orders()), stock);

        assertThat(stock.sql().isClosed()).isEqualTo(kept);
        assertThat(errors)
                .hasSize(kept ? 1 : 0)
                .allSatisfy(event -> assertThat(event.getSource()).isSameAs(stock.xa()));
        if (!kept) {
            // The pool would lend it again.
            assertThatThrownBy(() -> stock.execute(mariaDb().insert("b"))).hasMessageContaining("PREPARED");
        }
    }

    @KeptAndBroken(in = "Branch", replace = "thread.equals(owner)", with = "true")
    void rule8AfterATimeoutNoStatementCommitsByItself(boolean kept) throws Exception {
        Session orders = connect(start(owner()), orders());
        MANAGER.begin();
        orders.put("before");
        var late = orders.sql().prepareStatement(orders().insert("after"));

        timeOut(MANAGER.getTransaction());
        Throwable error = catchThrowable(late::execute);

        assertThatThrownBy(MANAGER::commit).isInstanceOf(RollbackException.class);
        assertThat(error instanceof SQLException).isEqualTo(kept);
        assertThat(orders().items()).isEqualTo(kept ? List.of() : List.of("after"));
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void rule8ATimeoutFreesTheLocksOfARunningStatement(boolean isPostgres) throws Exception {
        Store store = isPostgres ? orders() : mariaDb();
        Session session = connect(start(owner()), store);
        String sleep = "select " + (isPostgres ? "pg_sleep" : "sleep") + "(" + (3000 + number) + ")";
        String running = isPostgres
                ? "select 1 from pg_stat_activity where query = '" + sleep + "'"
                : "select 1 from information_schema.processlist where info = '" + sleep + "'";
        MANAGER.begin();
        session.put("a");
        var statement = Shared.background(() -> catchThrowable(() -> session.execute(sleep)));
        Await.until(
                "the statement",
                () -> !store.server().query(store.database(), running).isEmpty());

        timeOut(MANAGER.getTransaction());
        statement.get();
        MANAGER.rollback();

        store.server().execute(store.database(), store.insert("a"));
        assertThat(store.items()).containsExactly("a");
    }

    /** The address has moved to another server, where a stranger's session has the number of the branch's. */
    @Test
    void rule8ATimeoutCancelsNothingAtAnotherServer() throws Exception {
        Database next = Shared.create(closing(MariaDb.start()), "stock");
        Session holder = connect(mariaDb(), next.xaDataSource("stock"));
        holder.execute("do get_lock('gate', 0)");
        Router router = closing(new Router(Shared.mariaDb()));
        XADataSource source = start(owner()).wrap(mariaDb().name(), router.xaDataSource("stock", ""));
        Session session = numbered(holder.number() + 1, source);
        Session stranger = numbered(session.number(), next.xaDataSource("stock"));
        assertThat(stranger.number()).isEqualTo(session.number());
        var waiting = Shared.background(() -> {
            stranger.execute("insert into items values (concat(get_lock('gate', 600)))");
            return null;
        });
        String waits = "select 1 from information_schema.processlist where state = 'User lock'";
        Await.until("the stranger", () -> !next.query("stock", waits).isEmpty());
        MANAGER.begin();
        session.put("a");
        router.switchTo(next);

        timeOut(MANAGER.getTransaction());
        MANAGER.rollback();

        String kills = "select variable_value from information_schema.global_status where variable_name = 'COM_KILL'";
        Await.until("the cancel", () -> !next.query("stock", kills).equals(List.of("0")));
        holder.xa().close();
        waiting.get();
        assertThat(next.query("stock", "select item from items")).containsExactly("1");
    }

    /** Connects until a session has at least this number. */
    private Session numbered(long least, XADataSource source) throws SQLException {
        Session session = connect(mariaDb(), source);
        while (session.number() < least) {
            session.xa().close();
            session = connect(mariaDb(), source);
        }
        return session;
    }

    /** A server's error for a full disk or table is no fault of the work, so a retry can help. */
    @ParameterizedTest
    @ValueSource(ints = {53100, 1021, 1114})
    void aPrepareThatLacksSpaceIsTransient(int code) throws Exception {
        Store store = code == 53100 ? stock() : mariaDb();
        String raise = code == 53100
                ? "do $$ begin raise disk_full; end $$"
                : "signal sqlstate 'HY000' set mysql_errno = " + code;
        var full = (SQLException) catchThrowable(() -> store.server().execute("stock", raise));
        Faults faults = new Faults().on("prepare", (real, arguments) -> {
            throw Failures.ofDriver(full);
        });
        Triumvir triumvir = start(owner());

        Told told = put("a", connect(triumvir, store, faults), connect(triumvir, orders()));

        assertThat(told.outcome()).isEqualTo(ROLLED_BACK);
        assertThat(told.reason().isTransient()).isTrue();
    }

    @Test
    void rule8NarayanasTimeoutEndsTheTransaction() throws Exception {
        Triumvir triumvir = start(owner());
        Session orders = connect(triumvir, orders());
        awaitHealthy(triumvir);
        MANAGER.setTransactionTimeout(1);
        MANAGER.begin();
        // On a slow machine, the timeout can come even before this.
        boolean hasWorked = catchThrowable(() -> orders.put("before")) == null;

        Await.until("the timeout", () -> MANAGER.getStatus() == jakarta.transaction.Status.STATUS_ROLLEDBACK);

        assertThat(orders.sql().isClosed() || !hasWorked).isTrue();
        assertThatThrownBy(MANAGER::commit).isInstanceOf(RollbackException.class);
        assertThat(orders().items()).isEmpty();
    }

    @Test
    void rule8TheTimeoutReachesEachResourceAndSparesPreparedWork() throws Exception {
        Triumvir triumvir = start(owner());
        List<Object> timeouts = new CopyOnWriteArrayList<>();
        Faults faults = new Faults()
                .freezeBefore("prepare")
                .on("setTransactionTimeout", (real, arguments) -> timeouts.add(arguments[0]));
        Session orders = connect(triumvir, orders());
        Session stock = connect(triumvir, stock(), faults);
        XAResource front = orders.xa().getXAResource();
        Xid outer = new BranchId("the manager's id", "", "", "", "");

        var owner = Shared.background(() -> {
            front.setTransactionTimeout(77);
            front.start(outer, XAResource.TMNOFLAGS);
            stock.xa().getXAResource().start(outer, XAResource.TMJOIN);
            orders.execute(orders().insert("a"));
            stock.execute(stock().insert("a"));
            front.commit(outer, true);
            return null;
        });
        faults.awaitFrozen();
        front.rollback(outer);
        faults.thaw();
        owner.get();

        assertThat(timeouts).containsExactly(77);
        assertThat(orders().items()).containsExactly("a");
        assertThat(stock().items()).containsExactly("a");
    }

    /** What Narayana's reaper does, at a moment that the test chooses. */
    static void timeOut(jakarta.transaction.Transaction transaction) throws Exception {
        Shared.background(() -> {
                    transaction.rollback();
                    return null;
                })
                .get();
    }
}
