package dev.triumvir.xa;

import static org.assertj.core.api.Assertions.assertThat;

import dev.triumvir.junit.internal.Await;
import dev.triumvir.servers.Derby;
import dev.triumvir.servers.MySql;
import javax.transaction.xa.XAException;
import javax.transaction.xa.XAResource;
import javax.transaction.xa.Xid;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

@Tag("long")
class OtherDatabasesTest extends Scenario {
    @Test
    void mySqlNeedsNoKill() throws Exception {
        var store = new Store("mysql" + number, Shared.create(closing(MySql.start()), "stock"), "stock");
        Triumvir triumvir = start(owner());
        Faults frozen = new Faults().freezeBefore("commit");
        Session stock = connect(triumvir, store, frozen);
        Session orders = connect(triumvir, orders());
        var owner = Shared.background(() -> put("a", orders, stock));
        frozen.awaitFrozen();

        recover(survivor(), store);

        stock.execute("select 1");
        frozen.thaw();
        assertThat(owner.get().outcome()).isEqualTo(Outcome.COMMITTED);
        assertThat(store.items()).containsExactly("a");
    }

    @Test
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
