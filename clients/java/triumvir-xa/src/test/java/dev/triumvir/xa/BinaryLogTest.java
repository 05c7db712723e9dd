package dev.triumvir.xa;

import static dev.triumvir.xa.Outcome.COMMITTED;
import static dev.triumvir.xa.Outcome.UNKNOWN;
import static org.assertj.core.api.Assertions.assertThat;

import dev.triumvir.servers.Database;
import dev.triumvir.servers.MariaDb;
import dev.triumvir.servers.Router;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import javax.sql.XADataSource;
import javax.transaction.xa.XAException;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Transactions with one branch in MariaDB with a binary log, where a crash takes back XA COMMIT ... ONE PHASE. */
class BinaryLogTest extends SagaScenario {
    private final Database server = closing(MariaDb.start("--log-bin=log", "--server-id=1"));
    private final Store store = new Store("logged" + number, server, "stock");

    BinaryLogTest() throws SQLException {
        Shared.create(server, "stock");
    }

    private Triumvir withoutCluster() throws Exception {
        Gateway gateway = gateway();
        gateway.on("*", request -> Gateway.NO_LEADER);
        return start(owner(gateway.address()).commitTimeout(Duration.ofSeconds(5)));
    }

    /**
     * Any later write would flush the redo log, so the crash follows the commit at once. A server in /dev/shm loses
     * nothing even then, so the tests also count the driver's calls.
     */
    private void crashAndFind(String item) throws Exception {
        server.restart();
        assertThat(store.prepared()).isEmpty();
        assertThat(store.items()).contains(item);
    }

    /** Proves also that such a commit needs no cluster, and no {@code sync_binlog}. */
    @Test
    void aCommitSurvivesACrash() throws Exception {
        var calls = new Faults();
        XADataSource source = wrap(withoutCluster(), store, calls);
        for (String item : List.of("a", "b")) {
            assertThat(put(item, connect(store, source)).outcome()).isEqualTo(COMMITTED);
            crashAndFind(item);
        }
        assertThat(calls.count("prepare")).isEqualTo(2);
    }

    /** Proves that the binary log is a property of each connection's server, and that only it costs a prepare. */
    @Test
    void eachConnectionAsksItsOwnServer() throws Exception {
        Router router = closing(new Router(Shared.mariaDb()));
        var calls = new Faults();
        XADataSource source =
                triumvir.wrap(store.name(), calls.around(XADataSource.class, router.xaDataSource("stock", "")));
        assertThat(put("a", connect(store, source)).outcome()).isEqualTo(COMMITTED);
        assertThat(calls.count("prepare")).isZero();

        router.switchTo(server);
        assertThat(put("b", connect(store, source)).outcome()).isEqualTo(COMMITTED);
        assertThat(calls.count("prepare")).isOne();
        crashAndFind("b");
    }

    /** Proves that no error after the prepare is taken for a rollback, and that the branch does not stay prepared. */
    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void recoveryEndsABranchWhoseCommitHasFailed(boolean knowsCluster) throws Exception {
        Faults faults = new Faults().fail("commit", XAException.XA_RBDEADLOCK);
        Session session = connect(knowsCluster ? triumvir : withoutCluster(), store, faults);

        assertThat(put("a", session).outcome()).isEqualTo(UNKNOWN);
        recover(survivor(), store);

        assertThat(server.prepared("stock")).isEmpty();
        assertThat(store.items()).hasSize(knowsCluster ? 0 : 1);
    }

    /** Proves that a local step is an ordinary transaction, which the server's own recovery covers. */
    @Test
    void aLocalStepSurvivesACrash() throws Exception {
        var calls = new Faults();
        Pool pool = closing(new Pool(wrap(triumvir, store, calls)));
        Saga saga = work(declare()
                .local("only", pool.source, attempt -> pool.update(store.insert("a")))
                .timeout(LONG));

        assertThat(run(saga, "1").state()).isEqualTo(SagaStatus.State.DONE);
        crashAndFind("a");
        assertThat(calls.count("start")).isZero();
    }
}
