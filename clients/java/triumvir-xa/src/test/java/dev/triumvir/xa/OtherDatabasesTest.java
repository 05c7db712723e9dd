package dev.triumvir.xa;

import static dev.triumvir.xa.Outcome.COMMITTED;
import static dev.triumvir.xa.Outcome.ROLLED_BACK;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import dev.triumvir.junit.internal.Await;
import dev.triumvir.servers.Derby;
import dev.triumvir.servers.H2;
import dev.triumvir.servers.MySql;
import dev.triumvir.xa.internal.link.BranchId;
import javax.sql.XADataSource;
import javax.transaction.xa.XAException;
import javax.transaction.xa.XAResource;
import javax.transaction.xa.Xid;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

class OtherDatabasesTest extends Scenario {
    @Test
    void neitherAClosedConnectionNorSqlEndsABranchOfH2() throws Exception {
        var store = new Store("h2-" + number, Shared.create(closing(H2.start()), "stock"), "stock");
        Triumvir triumvir = start(owner());
        Faults faults = new Faults().fail("commit", XAException.XAER_RMFAIL);
        XADataSource source = wrap(triumvir, store, faults);
        Session orders = connect(triumvir, orders());
        put("closed by rule 7", connect(store, source), orders);
        Session pooled = connect(store, source);
        faults.on("commit", (real, arguments) -> {
            pooled.xa().close();
            return real.call();
        });
        put("closed by the pool", pooled, orders);
        Session careless = connect(store, source);
        Told told = transact(() -> {
            careless.put("never committed");
            assertThatThrownBy(() -> careless.execute("// why not\ncommit")).hasMessageContaining("distributed");
        });
        assertThat(told.outcome()).isEqualTo(Outcome.ROLLED_BACK);

        recover(survivor(), store);

        assertThat(store.items()).containsExactly("closed by rule 7", "closed by the pool");
    }

    @Test
    @Tag("long")
    void mySqlNeedsNoKill() throws Exception {
        var store = new Store("mysql" + number, Shared.create(closing(MySql.start()), "stock"), "stock");
        Triumvir triumvir = start(owner());
        Faults frozen = new Faults().freezeBefore("commit");
        Session stock = connect(triumvir, store, frozen);
        Session orders = connect(triumvir, orders());
        var owner = Shared.background(() -> put("a", orders, stock));
        frozen.awaitFrozen();

        recover(survivor(), store);

        assertThat(stock.sql().prepareStatement("select 1").executeQuery().getClass().getName())
                .startsWith("com.mysql.");
        frozen.thaw();
        assertThat(owner.get().outcome()).isEqualTo(Outcome.COMMITTED);
        assertThat(store.items()).containsExactly("a");
    }

    @Test
    @Tag("long")
    void derbyIsNotToldTheTimeoutBecauseItWouldRollBackPreparedWork() throws Exception {
        var store = new Store("derby" + number, Shared.create(closing(Derby.start()), "stock"), "stock");
        Triumvir triumvir = start(owner());
        Faults faults = new Faults().fail("commit", XAException.XAER_RMFAIL);
        put("a", connect(triumvir, store, faults), connect(triumvir, orders()));
        recover(survivor(), store);
        assertThat(store.items()).containsExactly("a");
        assertThat(faults.count("setTransactionTimeout")).isZero();

        Session bare = connect(store, store.server().xaDataSource("stock"));
        XAResource driver = bare.xa().getXAResource();
        Xid xid = new BranchId("with a timeout", "", "", "", "");
        driver.setTransactionTimeout(20);
        driver.start(xid, XAResource.TMNOFLAGS);
        bare.execute(store.insert("b"));
        driver.end(xid, XAResource.TMSUCCESS);
        driver.prepare(xid);

        Await.until("Derby's timer", () -> store.server().prepared("stock").isEmpty());
        assertThat(store.items()).containsExactly("a");
    }
}
