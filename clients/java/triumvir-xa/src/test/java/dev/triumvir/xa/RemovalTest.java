package dev.triumvir.xa;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import dev.triumvir.junit.internal.Await;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import javax.sql.XADataSource;
import javax.transaction.xa.XAException;
import org.junit.jupiter.api.Test;

/** Resources come and go at run time. */
class RemovalTest extends Scenario {
    @Test
    void aRemovedResourceLeavesNothing() throws Exception {
        String database = "tenant" + number;
        var store = new Store(database, Shared.create(Shared.postgres(), database), database);
        List<String> removed = new CopyOnWriteArrayList<>();
        Triumvir triumvir = start(survivor().listener(new Listener() {
            @Override
            public void removed(String resource) {
                removed.add(resource);
            }
        }));
        Faults faults = new Faults().freezeBefore("prepare").failOnce("commit", XAException.XAER_RMFAIL);
        XADataSource source = wrap(triumvir, store, faults);
        Session busy = connect(store, source);
        Session idle = connect(store, source);
        Session orders = connect(triumvir, orders());
        var running = Shared.background(() -> put("a", orders, busy));
        faults.awaitFrozen();

        var removal = Shared.background(() -> triumvir.remove(store.name()));
        Await.until("the refusal", () -> refuses(source));
        assertThatThrownBy(() -> put("b", idle)).hasMessageContaining("cannot enlist");
        faults.thaw();

        assertThat(running.get().outcome()).isEqualTo(Outcome.COMMITTED);
        assertThat(removal.get()).isTrue();
        assertThat(store.items()).containsExactly("a");
        assertThat(removed).containsExactly(store.name());
        assertThat(triumvir.status().resources()).hasSize(1);
        String sessions = "select 1 from pg_stat_activity where usename is not null and datname = '" + database + "'";
        Await.until("the end of its connections", () -> store.server().query("postgres", sessions).isEmpty());
        Await.until("the end of its threads", () -> Thread.getAllStackTraces().keySet().stream()
                .noneMatch(thread -> thread.getName().endsWith("-" + store.name())));

        Session again = connect(triumvir, store);
        assertThat(outside(triumvir, store.name()).number("owed")).isZero();
        assertThat(put("c", orders, again).outcome()).isEqualTo(Outcome.COMMITTED);
    }

    private static boolean refuses(XADataSource source) {
        try {
            source.getXAConnection().close();
            return false;
        } catch (SQLException e) {
            return e.getMessage().contains("was removed");
        }
    }

    @Test
    void aBranchThatCannotBeFinishedIsReported() throws Exception {
        Triumvir owner = start(owner());
        Faults failing = new Faults().fail("commit", XAException.XAER_RMFAIL);
        put("a", connect(owner, orders(), failing), connect(owner, stock()));
        Triumvir triumvir = start(owner().commitTimeout(Duration.ofSeconds(1)));
        wrap(triumvir, orders());
        Await.until("a scan", () -> status(triumvir, orders().name()).prepared() == 1);

        assertThat(triumvir.remove(orders().name())).isFalse();
        assertThat(triumvir.remove(orders().name())).isTrue();
        assertThat(orders().prepared()).hasSize(1);
    }
}
