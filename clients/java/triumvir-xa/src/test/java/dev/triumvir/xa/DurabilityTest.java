package dev.triumvir.xa;

import static dev.triumvir.xa.Outcome.COMMITTED;
import static org.assertj.core.api.Assertions.assertThat;

import dev.triumvir.servers.Database;
import dev.triumvir.servers.Postgres;
import java.sql.SQLException;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.logging.Filter;
import java.util.logging.Logger;
import org.junit.jupiter.api.Test;

/** PostgreSQL's settings with which a commit does not wait for the disk. */
class DurabilityTest extends Scenario {
    /** A deferred trigger records the setting that is in force at each commit. */
    private Store recording() throws SQLException {
        Database server = Shared.create(closing(Postgres.start()), "stock");
        server.execute(
                "stock",
                "create table seen (value text)",
                "create function note() returns trigger language plpgsql as $$ begin"
                        + " insert into seen values (current_setting('synchronous_commit')); return null; end $$",
                "create constraint trigger note after insert on items initially deferred"
                        + " for each row execute function note()");
        return new Store("lazy" + number, server, "stock");
    }

    @Test
    void aCommitInOnePhaseWaitsForTheDisk() throws Exception {
        Store store = recording();
        Database server = store.server();
        var scans = new Faults();
        var source = wrap(start(owner().scanInterval(SOON)), store, scans);
        Session older = connect(store, source);
        server.execute("stock", "alter role current_user set synchronous_commit = off");
        Session ofRole = connect(store, source);
        server.execute("stock", "alter role current_user reset synchronous_commit");
        // Recovery connects again after ten scans, and then has the server's default.
        scans.awaitScans(12);

        assertThat(put("role", ofRole).outcome()).isEqualTo(COMMITTED);
        server.execute("stock", "alter system set synchronous_commit = off", "select pg_reload_conf()");
        scans.awaitScans(3);
        assertThat(put("reload", older).outcome()).isEqualTo(COMMITTED);

        assertThat(server.query("stock", "select value from seen")).containsExactly("on", "on");
        try (var statement = ofRole.sql().createStatement();
                var row = statement.executeQuery("show synchronous_commit")) {
            assertThat(row.next()).isTrue();
            assertThat(row.getString(1)).isEqualTo("off");
        }
    }

    @Test
    void aServerWithoutFsyncIsReportedOnceAndStaysUsable() throws Exception {
        List<String> messages = new CopyOnWriteArrayList<>();
        Logger logger = Logger.getLogger("dev.triumvir.xa");
        Filter former = logger.getFilter();
        logger.setFilter(entry -> messages.add(entry.getMessage()));
        closing(() -> logger.setFilter(former));
        var safe = new Store("safe" + number, Shared.create(closing(Postgres.start("fsync=on")), "stock"), "stock");
        Triumvir triumvir = start(owner().scanInterval(SOON));
        var scans = new Faults();

        Told told = put("a", connect(triumvir, orders(), scans), connect(triumvir, safe));
        scans.awaitScans(3);

        assertThat(told.outcome()).isEqualTo(COMMITTED);
        awaitHealthy(triumvir);
        assertThat(messages).filteredOn(text -> text.startsWith(orders().name() + " runs with fsync")).hasSize(1);
        assertThat(messages).noneMatch(text -> text.startsWith(safe.name() + " runs with fsync"));
    }
}
