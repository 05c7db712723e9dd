package dev.triumvir.xa;

import static dev.triumvir.xa.Outcome.COMMITTED;
import static dev.triumvir.xa.Outcome.ROLLED_BACK;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.assertj.core.api.Assertions.catchThrowable;

import dev.triumvir.junit.internal.Await;
import dev.triumvir.servers.Artemis;
import dev.triumvir.servers.Broker;
import dev.triumvir.servers.Classic;
import dev.triumvir.servers.Database;
import dev.triumvir.servers.MariaDb;
import dev.triumvir.xa.internal.jdbc.Pings;
import dev.triumvir.xa.internal.link.BranchId;
import jakarta.jms.JMSException;
import jakarta.jms.XAConnectionFactory;
import jakarta.jms.XASession;
import java.sql.SQLException;
import java.time.Duration;
import javax.transaction.xa.XAException;
import javax.transaction.xa.XAResource;
import javax.transaction.xa.Xid;
import org.apache.activemq.ActiveMQXAConnectionFactory;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.mariadb.jdbc.MariaDbDataSource;

/** A resource that hangs delays nothing at a healthy one. It has the first branch. */
class HangingTest extends Scenario {
    private static final int TIMEOUT_SECONDS = 2;

    /** Waits for the row's lock. */
    private static void awaitRolledBack(Store store, String item) throws SQLException {
        store.server().execute(store.database(), store.insert(item));
    }

    @Test
    void inTheCommitPhase() throws Exception {
        Triumvir triumvir = start(owner());
        Faults hanging = new Faults().freezeBefore("commit");
        Session stock = connect(triumvir, mariaDb(), hanging);
        Session orders = connect(triumvir, orders());
        var owner = Shared.background(() -> put("a", stock, orders));

        Await.until("the healthy commit", () -> !orders().items().isEmpty());
        hanging.thaw();

        assertThat(owner.get().outcome()).isEqualTo(COMMITTED);
        assertThat(mariaDb().items()).containsExactly("a");
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void inARollback(boolean isPrepared) throws Exception {
        Gateway gateway = gateway();
        gateway.on("commit", request -> Gateway.FORBIDDEN);
        Triumvir triumvir = start(owner(gateway.address()));
        Faults hanging = new Faults().freezeBefore("rollback");
        Session stock = connect(triumvir, mariaDb(), hanging);
        Session orders = connect(triumvir, orders());
        var owner = Shared.background(() -> transact(() -> {
            stock.put("a");
            orders.put("a");
            if (!isPrepared) {
                MANAGER.setRollbackOnly();
            }
        }));
        hanging.awaitFrozen();

        awaitRolledBack(orders(), "a");
        hanging.thaw();

        assertThat(owner.get().outcome()).isEqualTo(ROLLED_BACK);
    }

    @Test
    void atABroker() throws Exception {
        Broker broker = Shared.broker("artemis");
        Triumvir triumvir = start(owner());
        Faults hanging = new Faults().freezeBefore("commit");
        closing((AutoCloseable) hanging::thaw);
        XAConnectionFactory factory = hanging.around(XAConnectionFactory.class, broker.xaConnectionFactory());
        var connection = closing(
                TriumvirJms.wrap(triumvir, "mq" + number, broker.url(), factory).createXAConnection());
        XASession session = connection.createXASession();
        Session orders = connect(triumvir, orders());
        var owner = Shared.background(() -> transact(() -> {
            enlist(session.getXAResource());
            session.createProducer(session.createQueue("out" + number)).send(session.createTextMessage("a"));
            orders.put("a");
        }));

        Await.until("the healthy commit", () -> !orders().items().isEmpty());
        // As a pool does when it shuts down.
        session.close();
        connection.close();
        hanging.thaw();

        assertThat(owner.get().outcome()).isEqualTo(COMMITTED);
        assertThat(broker.drain("out" + number)).containsExactly("a");
        assertThatThrownBy(connection::createXASession).isInstanceOf(JMSException.class);
    }

    /** Here the last branch hangs, because the first one is prepared then. */
    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void theOwnTimerEndsWhatNarayanasDoesNot(boolean isPreparing) throws Exception {
        Triumvir triumvir = start(owner());
        Faults hanging = new Faults().freezeBefore("prepare");
        Session orders = connect(triumvir, orders());
        Session stock = connect(triumvir, stock(), hanging);
        awaitHealthy(triumvir);
        XAResource front = orders.xa().getXAResource();
        Xid outer = new BranchId("the manager's id", "", "", "", "");
        front.setTransactionTimeout(TIMEOUT_SECONDS);
        front.start(outer, XAResource.TMNOFLAGS);
        // On a slow machine, the timeout can come even before this.
        var _ = catchThrowable(() -> {
            orders.execute(orders().insert("a"));
            stock.xa().getXAResource().start(outer, XAResource.TMJOIN);
        });
        if (!isPreparing) {
            Await.until("the timeout", () -> orders.sql().isClosed());
        }
        var commit = Shared.background(() -> catchThrowable(() -> front.commit(outer, true)));

        awaitRolledBack(orders(), "a");
        Await.until("the timeout", () -> commit.isDone() || stock.sql().isClosed());
        hanging.thaw();

        assertThat(commit.get()).hasFieldOrPropertyWithValue("errorCode", XAException.XA_RBROLLBACK);
        triumvir.drain();
        assertThat(stock().prepared()).isEmpty();
    }

    @Test
    void theTimeoutNamesTheResourceThatHasTakenTheTime() throws Exception {
        Triumvir triumvir = start(owner());
        Faults slow = new Faults();
        Session orders = connect(triumvir, orders(), slow);
        Session stock = connect(triumvir, stock());
        slow.on("prepare", (real, arguments) -> {
            Await.until("the timeout", () -> orders.sql().isClosed());
            return XAResource.XA_OK;
        });
        awaitHealthy(triumvir);
        XAResource front = orders.xa().getXAResource();
        Xid outer = new BranchId("the manager's id", "", "", "", "");
        front.setTransactionTimeout(1);

        Throwable error = catchThrowable(() -> {
            front.start(outer, XAResource.TMNOFLAGS);
            stock.xa().getXAResource().start(outer, XAResource.TMJOIN);
            front.commit(outer, true);
        });

        // On a slow machine, the timeout can come before the prepare.
        if (slow.count("prepare") > 0) {
            assertThat(error).hasMessageContaining("timed out, at " + orders().name());
        }
    }

    @Test
    @Tag("long")
    void atATimeoutWhileTheServerIsFrozen() throws Exception {
        Database server = Shared.create(closing(MariaDb.start()), "stock");
        Triumvir triumvir = start(owner());
        var store = new Store("frozen" + number, server, "stock");
        // This driver never gives up by itself.
        var driver = new MariaDbDataSource(server.url("stock") + "?connectTimeout=0&user=" + server.user());
        Session stock = connect(store, triumvir.wrap(store.name(), driver));
        Session orders = connect(triumvir, orders());
        MANAGER.begin();
        stock.put("a");
        orders.put("a");
        var transaction = MANAGER.suspend();
        server.pause();

        var timeout = Shared.background(() -> catchThrowable(transaction::rollback));
        var next = Shared.background(() -> catchThrowable(() -> awaitRolledBack(orders(), "a")));
        try {
            Await.until("the lock in the healthy database", next::isDone);
        } finally {
            server.resume();
        }

        assertThat(next.get()).isNull();
        assertThat(timeout.get()).isNull();
    }

    @Test
    @Tag("long")
    void theTimeoutFreesACallerThatWaitsForAFrozenServer() throws Exception {
        Database server = Shared.create(closing(MariaDb.start()), "stock");
        Session stock = connect(start(owner()), new Store("frozen" + number, server, "stock"));
        XAResource front = stock.xa().getXAResource();
        front.setTransactionTimeout(TIMEOUT_SECONDS);
        server.pause();
        try {
            Xid outer = new BranchId("the manager's id", "", "", "", "");
            var caller = Shared.background(() -> catchThrowable(() -> front.start(outer, XAResource.TMNOFLAGS)));
            Await.until("the timeout", caller::isDone);
            assertThat(caller.get()).isInstanceOf(XAException.class);
        } finally {
            server.resume();
        }
    }

    @Test
    @Tag("long")
    void afterTheDecisionTheCommitTimeoutDoes() throws Exception {
        Database server = Shared.create(closing(MariaDb.start()), "stock");
        Triumvir triumvir = start(owner().commitTimeout(Duration.ofSeconds(15)));
        Faults hanging = new Faults().freezeBefore("commit");
        Store store = new Store("frozen" + number, server, "stock");
        Session stock = connect(triumvir, store, hanging);
        Session orders = connect(triumvir, orders());
        awaitHealthy(triumvir);
        var owner = Shared.background(() -> put("a", stock, orders));
        hanging.awaitFrozen();
        server.pause();
        try {
            hanging.thaw();
            Await.until("the commit timeout", owner::isDone);
        } finally {
            server.resume();
        }

        assertThat(owner.get().outcome()).isEqualTo(COMMITTED);
        recover(survivor(), store);
        assertThat(store.items()).containsExactly("a");
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    @Tag("long")
    void soItDoesAtAFrozenBroker(boolean isArtemis) throws Exception {
        Broker broker = closing(isArtemis ? Artemis.start() : Classic.start());
        // These clients never give up by themselves.
        XAConnectionFactory factory = isArtemis
                ? new org.apache.activemq.artemis.jms.client.ActiveMQXAConnectionFactory(
                        broker.url() + "?callTimeout=3600000&clientFailureCheckPeriod=-1&connectionTTL=-1")
                : new ActiveMQXAConnectionFactory(broker.url() + "?wireFormat.maxInactivityDuration=0");
        Triumvir triumvir = start(owner().commitTimeout(Duration.ofSeconds(15)));
        XASession session = closing(TriumvirJms.wrap(triumvir, "mq" + number, factory).createXAConnection())
                .createXASession();
        Session orders = connect(triumvir, orders(), new Faults().on("prepare", (real, arguments) -> {
            broker.pause();
            return real.call();
        }));
        awaitHealthy(triumvir);
        var owner = Shared.background(() -> transact(() -> {
            enlist(session.getXAResource());
            session.createProducer(session.createQueue("out")).send(session.createTextMessage("a"));
            orders.put("a");
        }));
        try {
            Await.until("the commit timeout", owner::isDone);
        } finally {
            broker.resume();
        }

        assertThat(owner.get().outcome()).isEqualTo(COMMITTED);
        TriumvirJms.wrap(start(survivor()), "mq" + number, factory);
        Await.until("recovery", () -> broker.prepared().isEmpty());
        assertThat(broker.drain("out")).containsExactly("a");
    }

    @Test
    @Tag("long")
    void soItDoesAtAPingWithoutATimeoutAndOnlyOneIdleConnectionGetsOne() throws Exception {
        Database server = Shared.create(closing(MariaDb.start()), "stock");
        Triumvir triumvir = start(owner().commitTimeout(Duration.ofSeconds(2)));
        Session stock = connect(triumvir, new Store("frozen" + number, server, "stock"));
        var pings = new Pings();
        server.pause();
        try {
            var caller = Shared.background(() -> pings.succeeds(time -> true, () -> stock.sql().isValid(0)));
            Await.until("the commit timeout", caller::isDone);
            assertThat(caller.get()).isFalse();
        } finally {
            server.resume();
        }

        assertThat(pings.succeeds(time -> true, () -> true)).isFalse();
        assertThat(pings.succeeds(time -> false, () -> true)).isTrue();
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    @Tag("long")
    void soItDoesWhenAPoolSetsAutoCommitAroundABranch(boolean autoCommit) throws Exception {
        Database server = Shared.create(closing(MariaDb.start()), "stock");
        Triumvir triumvir = start(owner().commitTimeout(Duration.ofSeconds(15)));
        Session stock = connect(triumvir, new Store("frozen" + number, server, "stock"));
        stock.sql().setAutoCommit(!autoCommit);
        server.pause();
        try {
            var caller = Shared.background(() -> catchThrowable(() -> stock.sql().setAutoCommit(autoCommit)));
            Await.until("the commit timeout", caller::isDone);
            assertThat(caller.get()).isInstanceOf(SQLException.class);
        } finally {
            server.resume();
        }
    }
}
