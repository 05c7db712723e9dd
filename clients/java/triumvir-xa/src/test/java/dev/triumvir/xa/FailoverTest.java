package dev.triumvir.xa;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import dev.triumvir.junit.internal.Await;
import dev.triumvir.servers.Database;
import dev.triumvir.servers.Replicated;
import dev.triumvir.xa.internal.cluster.Ids;
import java.util.List;
import javax.sql.XADataSource;
import javax.transaction.xa.XAException;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.mariadb.jdbc.MariaDbDataSource;

/** Rules 19 and 20: recovery follows its URL from one primary to the next. */
class FailoverTest extends Scenario {
    private final String name = "moving" + number;
    private final Faults faults = new Faults();

    private Replicated pair;
    private Triumvir owner;
    private Session orders;
    private XADataSource source;

    /** The owner keeps to the first server, and its confirmations are lost. */
    private void begin(String kind) throws Exception {
        pair = closing(Replicated.start(kind));
        Shared.create(pair.first, "stock");
        Gateway lossy = gateway();
        lossy.on("confirm", request -> new Gateway.Answer(200, "{}"));
        owner = start(owner(lossy.address()).scanInterval(NEVER));
        source = owner.wrap(name, faults.around(XADataSource.class, pair.router.xaDataSource("stock", "")));
        orders = connect(owner, orders());
    }

    private Store at(Database server) {
        return new Store(name, server, "stock");
    }

    private XADataSource follow(Triumvir triumvir, Faults scans) throws Exception {
        return triumvir.wrap(name, scans.around(XADataSource.class, pair.router.xaDataSource("stock", "")));
    }

    @KeptAndBroken(in = "Coverage", replace = " && Ids.millis(id) <= parent.untilMillis()", with = "")
    void rule19APromotedStandbySpeaksOnlyForWhatItHasReplayed(boolean kept) throws Exception {
        begin("postgres");
        Session early = connect(at(pair.first), source);
        put("finished", orders, early);
        String former = place(owner, name);
        List<?> finished = owed(former);
        pair.first.execute("stock", at(pair.first).insert("replayed"));
        pair.promote();
        pair.beAsynchronous();
        // The time in an id lags by as long as the cluster's last answer took.
        long promoted = System.currentTimeMillis();
        Await.until("later ids", () -> Ids.millis(owner.coordinator().ids.next()) > promoted);
        faults.fail("commit", XAException.XAER_RMFAIL);
        put("only at the former primary", orders, early);

        pair.router.switchTo(pair.second);
        var scans = new Faults();
        follow(start(confirmer()), scans);
        scans.awaitScans(4);

        assertThat(owed(former)).hasSize(kept ? 1 : 0).noneMatch(finished::contains);
    }

    @Test
    void rule20RecoveryAndPoolsLeaveAPrimaryThatIsStillUp() throws Exception {
        begin("postgres");
        Triumvir survivor = start(survivor().owedInterval(SOON));
        Session pooled = connect(at(pair.first), follow(survivor, new Faults()));
        awaitHealthy(survivor);
        pair.promote();
        pair.router.switchTo(pair.second);

        faults.fail("commit", XAException.XAER_RMFAIL);
        put("a", orders, connect(at(pair.second), source));

        Await.until("recovery", () -> at(pair.second).items().equals(List.of("a")));
        Await.until("the end of the pooled connection", () -> pooled.sql().isClosed());
    }

    @Tag("long")
    @ParameterizedTest
    @ValueSource(strings = {"postgres", "mariadb"})
    void rule20PoolsLeaveAFormerPrimaryThatKeepsItsSessionsReadOnly(String kind) throws Exception {
        begin(kind);
        Triumvir survivor = start(survivor());
        XADataSource moving = follow(survivor, new Faults());
        Session pooled = connect(at(pair.first), moving);
        awaitHealthy(survivor);
        if (kind.equals("postgres")) {
            // A restart as a standby would end the sessions.
            pair.first.execute("stock", "alter system set default_transaction_read_only = on", "select pg_reload_conf()");
        } else {
            pair.demote();
        }
        pair.promote();
        pair.router.switchTo(pair.second);

        Await.until("the end of the pooled connection", () -> pooled.sql().isClosed());
        put("a", connect(survivor, orders()), connect(at(pair.second), moving));
        assertThat(at(pair.second).items()).containsExactly("a");
    }

    @Tag("long")
    @KeptAndBroken(in = "Recovery", replace = "hasSeenPrimary |= scan.site().isPrimary();", with = "")
    void rule20AUrlThatLeadsToADemotedPrimaryIsReported(boolean kept) throws Exception {
        begin("postgres");
        Triumvir survivor = start(survivor());
        var scans = new Faults();
        follow(survivor, scans);
        awaitHealthy(survivor);

        pair.demote();
        scans.awaitScans(4);

        assertThat(status(survivor, name).error().orElse("").contains("standby")).isEqualTo(kept);
    }

    @Tag("long")
    @KeptAndBroken(in = "MariaDbInfo", replace = "text(IS_WRITABLE).equals(\"0\")", with = "false")
    void rule20NothingIsFinishedAtAReadOnlyServer(boolean kept) throws Exception {
        begin("mariadb");
        faults.fail("commit", XAException.XAER_RMFAIL);
        put("a", orders, connect(at(pair.first), source));
        pair.demote();
        pair.promote();
        pair.beAsynchronous();

        Triumvir survivor = start(survivor());
        var scans = new Faults();
        follow(survivor, scans);
        Await.until(
                "recovery's verdict on the server",
                () -> at(pair.first).prepared().isEmpty()
                        || status(survivor, name).error().orElse("").contains("read-only"));
        assertThat(at(pair.first).prepared()).hasSize(kept ? 1 : 0);

        pair.router.switchTo(pair.second);
        if (kept) {
            Await.until("recovery", () -> at(pair.second).items().equals(List.of("a")));
        }
    }

    @Test
    void rule18AConnectionThatTheDriverHasReplacedStartsNoBranch() throws Exception {
        Store store = mariaDb();
        var driver = new MariaDbDataSource(store.server().url("stock").replace("://", ":sequential://"));
        driver.setUser(store.server().user());
        Session session = connect(store, start(owner()).wrap(store.name(), driver));
        var own = session.sql().unwrap(org.mariadb.jdbc.Connection.class);
        long first = own.getThreadId();
        store.server().execute("stock", "kill connection " + first);
        Await.until("the new connection", () -> own.isValid(0) && own.getThreadId() != first);

        assertThatThrownBy(() -> put("a", session)).hasMessageContaining("cannot enlist");
        assertThat(session.sql().isClosed()).isTrue();
    }

    @Tag("long")
    @ParameterizedTest
    @ValueSource(strings = {"mariadb", "mysql"})
    void rule19AReplicaThatHasEverythingSpeaksForItsFormerPrimary(String kind) throws Exception {
        assertThat(owedAfterFailover(kind, false)).isEmpty();
    }

    @Tag("long")
    @KeptAndBroken(in = "Coverage", replace = "last.replicated().contains(trail.progress().position()) && ", with = "")
    void rule19AReplicaThatLacksWritesDoesNot(boolean kept) throws Exception {
        assertThat(owedAfterFailover("mariadb", true)).hasSize(kept ? 1 : 0);
    }

    @Tag("long")
    @Test
    void rule19NorDoesOneOfMySql() throws Exception {
        assertThat(owedAfterFailover("mysql", true)).hasSize(1);
    }

    /** A commit is owed while its branch is prepared, and an instance sees that. The next primary lists no branch. */
    private List<?> owedAfterFailover(String kind, boolean lacksIt) throws Exception {
        begin(kind);
        pair.beAsynchronous();
        if (lacksIt) {
            Await.until("the table", () -> at(pair.second).items().isEmpty());
            pair.promote();
        }
        faults.fail("commit", XAException.XAER_RMFAIL);
        put("a", orders, connect(at(pair.first), source));
        String former = place(owner, name);
        Triumvir follower = start(confirmer());
        var scans = new Faults();
        follow(follower, scans);
        scans.awaitScans(3);
        if (!lacksIt) {
            Await.until("the branch", () -> at(pair.second).prepared().size() == 1);
            pair.promote();
            var branch = at(pair.second).prepared().get(0);
            pair.second.execute(
                    "stock",
                    "xa commit '%s', '%s', %d".formatted(branch.transaction(), branch.qualifier(), branch.getFormatId()));
        }

        pair.router.switchTo(pair.second);
        Await.until("the move", () -> !place(follower, name).equals(former));
        scans.awaitScans(4);
        return owed(former);
    }
}
