package dev.triumvir.xa;

import static dev.triumvir.xa.Outcome.COMMITTED;
import static dev.triumvir.xa.Outcome.ROLLED_BACK;
import static org.assertj.core.api.Assertions.assertThat;

import dev.triumvir.servers.Database;
import dev.triumvir.servers.MariaDb;
import dev.triumvir.servers.MySql;
import dev.triumvir.servers.Postgres;
import dev.triumvir.servers.Replicated;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

/** Nothing is prepared at a server that could lose it. */
class UnfitServersTest extends Scenario {
    /** Changes settings while the application runs. Each change is the statement, its undoing, and the error. */
    private void check(Database server, String... changes) throws Exception {
        var store = new Store("unfit" + number, Shared.create(closing(server), "stock"), "stock");
        Triumvir triumvir = start(owner().scanInterval(SOON));
        var scans = new Faults();
        Session stock = connect(triumvir, store, scans);
        Session orders = connect(triumvir, orders());

        for (int at = 0; at < changes.length; at += 3) {
            assertThat(put("fit" + at, orders, stock).outcome()).isEqualTo(COMMITTED);
            server.execute("stock", changes[at].split(";", -1));
            scans.awaitScans(2);

            Told told = put("refused", orders, stock);

            assertThat(told.outcome()).isEqualTo(ROLLED_BACK);
            assertThat(told.reason()).hasMessageContainingAll(store.name(), changes[at + 2]);
            assertThat(status(triumvir, store.name()).error().orElse("")).contains(changes[at + 2]);
            assertThat(put("alone" + at, stock).outcome()).isEqualTo(COMMITTED);
            server.execute("stock", changes[at + 1].split(";", -1));
            awaitHealthy(triumvir);
        }
        assertThat(orders().items()).doesNotContain("refused");
        assertThat(orders().prepared()).isEmpty();
    }

    @Test
    void mariaDbMustFlush() throws Exception {
        check(
                MariaDb.start("--log-bin=log", "--sync-binlog=1"),
                "set global innodb_flush_log_at_trx_commit = 2",
                "set global innodb_flush_log_at_trx_commit = 1",
                "innodb_flush_log_at_trx_commit is 2",
                "set global sync_binlog = 0",
                "set global sync_binlog = 1",
                "sync_binlog is 0");
    }

    @Test
    @Tag("long")
    void mariaDbMustBeRecent() throws Exception {
        Database server = Shared.create(closing(MariaDb.start("--version=10.5.1-MariaDB")), "stock");
        Triumvir triumvir = start(owner());
        Session stock = connect(triumvir, new Store("old" + number, server, "stock"));

        Told told = put("a", stock, connect(triumvir, orders()));

        assertThat(told.outcome()).isEqualTo(ROLLED_BACK);
        assertThat(told.reason()).hasMessageContaining("Use MariaDB 10.5.2");
    }

    @Test
    @Tag("long")
    void mySqlMustDetach() throws Exception {
        check(
                MySql.start(),
                "set global xa_detach_on_prepare = off",
                "set global xa_detach_on_prepare = on",
                "xa_detach_on_prepare is OFF");
    }

    @Test
    @Tag("long")
    void postgresMustAllowPrepares() throws Exception {
        staysHealthyWithoutPrepares(closing(Postgres.start("max_prepared_transactions=0")), "is 0");
    }

    @Test
    @Tag("long")
    void postgresMustWaitForItsStandby() throws Exception {
        Database server = closing(Replicated.start("postgres")).first;
        server.execute("postgres", "alter role current_user set synchronous_commit = local");
        staysHealthyWithoutPrepares(server, "is local");
    }

    private void staysHealthyWithoutPrepares(Database server, String error) throws Exception {
        var store = new Store("unfit" + number, Shared.create(server, "stock"), "stock");
        Triumvir triumvir = start(owner());
        Session stock = connect(triumvir, store);

        assertThat(put("alone", stock).outcome()).isEqualTo(COMMITTED);
        awaitHealthy(triumvir);

        assertThat(put("both", stock, connect(triumvir, orders())).reason()).hasMessageContaining(error);
        assertThat(store.items()).containsExactly("alone");
    }
}
