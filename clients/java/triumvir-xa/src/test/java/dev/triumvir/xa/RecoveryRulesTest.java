package dev.triumvir.xa;

import static dev.triumvir.xa.Outcome.COMMITTED;
import static dev.triumvir.xa.Outcome.ROLLED_BACK;
import static org.assertj.core.api.Assertions.assertThat;

import dev.triumvir.junit.LocalCluster;
import dev.triumvir.junit.internal.Await;
import dev.triumvir.servers.Database;
import dev.triumvir.servers.MariaDb;
import dev.triumvir.servers.Postgres;
import dev.triumvir.xa.internal.cluster.Ids;
import dev.triumvir.xa.internal.cluster.Json;
import dev.triumvir.xa.internal.commit.Member;
import dev.triumvir.xa.internal.link.BranchId;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicLong;
import javax.sql.XADataSource;
import javax.transaction.xa.XAException;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Rules 10 to 15, and 17. */
class RecoveryRulesTest extends Scenario {
    private static Faults failingCommits() {
        return new Faults().fail("commit", XAException.XAER_RMFAIL);
    }

    private static BranchId branch(Triumvir triumvir, String cluster, String resource) {
        Ids ids = triumvir.coordinator().ids;
        String own = ids.clusterId();
        return new BranchId(ids.next(), cluster == null ? own : cluster, resource, "0", "");
    }

    @KeptAndBroken(in = "Recovery", replace = ".filter(this::isOurs)", with = "")
    void rule10OnlyOurOwnXidsAreTouched(boolean kept) throws Exception {
        var store = new Store("db" + number, Shared.create(Shared.postgres(), "ten" + number), "ten" + number);
        Triumvir survivor = start(survivor());
        store.plant(branch(survivor, "0badc0de", store.name() + "@aaaaaa"), "of another cluster");
        store.plant(branch(survivor, null, store.name() + "x@aaaaaa"), "of another name");
        store.plant(
                new com.mysql.cj.jdbc.MysqlXid(new byte[] {1}, new byte[] {(byte) number}, 7), "of another manager");
        BranchId moved = branch(survivor, null, store.name() + "@bbbbbb");
        store.plant(moved, "of our name at another place");

        var faults = new Faults();
        wrap(survivor, store, faults);
        Await.until("the rollback", () -> !store.prepared().contains(moved));
        faults.awaitScans(3);

        assertThat(store.server().prepared(store.database())).hasSize(kept ? 3 : 1);
    }

    @Test
    void rule10ABranchIsResolvedUnderItsOwnPlace() throws Exception {
        Triumvir renamed = start(owner().applicationName("old-name"));
        put("a", connect(renamed, orders(), failingCommits()), connect(renamed, stock()));

        recover(survivor(), orders());

        assertThat(orders().items()).containsExactly("a");
        Await.until("the confirmation", () -> outside(renamed, orders().name()).number("owed") == 0);
    }

    @Test
    void rule10ANewClusterAtTheSameAddressDecidesNothingOfTheOldOne() throws Exception {
        Triumvir triumvir = start(owner());
        put("a", connect(triumvir, orders(), failingCommits()), connect(triumvir, stock()));
        LocalCluster other = closing(LocalCluster.builder().build().start());
        Gateway gateway = gateway();
        Triumvir survivor = start(survivor(gateway.address()));
        awaitHealthy(survivor);

        gateway.switchTo(other.replicas());
        var faults = new Faults();
        wrap(survivor, orders(), faults);
        Await.until("the new id", () -> !survivor.coordinator()
                .ids
                .clusterId()
                .equals(triumvir.coordinator().ids.clusterId()));
        faults.awaitScans(3);

        assertThat(orders().prepared()).hasSize(1);
        Await.until("an error about it", () -> survivor.status().toString().contains("prepared for another cluster"));
    }

    @KeptAndBroken(in = "Recovery", replace = "answer.text(id)", with = "\"rollback\"")
    void rule11OnlyTheClustersAnswerCounts(boolean kept) throws Exception {
        Triumvir triumvir = start(owner());
        put("a", connect(triumvir, orders()), connect(triumvir, stock(), failingCommits()));

        recover(survivor(), stock());

        assertThat(orders().items()).containsExactly("a");
        assertThat(stock().items()).hasSize(kept ? 1 : 0);
    }

    @Test
    void rule11ASlowOwnerIsToldAborted() throws Exception {
        Triumvir triumvir = start(owner());
        Faults slow = new Faults().freezeBefore("prepare");
        Session orders = connect(triumvir, orders());
        Session stock = connect(triumvir, stock(), slow);
        var owner = Shared.background(() -> put("a", orders, stock));
        slow.awaitFrozen();

        recover(survivor(), orders());
        slow.thaw();

        assertThat(owner.get().outcome()).isEqualTo(ROLLED_BACK);
        assertThat(owner.get().reason().isTransient()).isTrue();
        assertThat(stock().prepared()).isEmpty();
        assertThat(orders().items()).isEmpty();
        assertThat(stock().items()).isEmpty();
    }

    @Test
    void rule11AnInstanceLeavesItsOwnCommitsAlone() throws Exception {
        Triumvir triumvir = start(survivor());
        var scans = new Faults();
        Faults slow = new Faults().freezeBefore("prepare");
        Session orders = connect(triumvir, orders(), scans);
        Session stock = connect(triumvir, stock(), slow);
        var owner = Shared.background(() -> put("a", orders, stock));
        slow.awaitFrozen();

        scans.awaitScans(4);
        slow.thaw();

        assertThat(owner.get().outcome()).isEqualTo(COMMITTED);
    }

    @Test
    void rule11TheWaitForTheClusterDoesNotCount() throws Exception {
        Duration delay = Duration.ofMillis(600);
        Gateway gateway = gateway();
        Triumvir survivor = start(survivor(gateway.address()).recoveryDelay(delay));
        orders().plant(branch(survivor, null, orders().name() + "@aaaaaa"), "a");
        var silent = new AtomicLong();
        var decided = new AtomicLong();
        gateway.on("resolve", request -> {
            if (silent.get() == 0) {
                long start = System.nanoTime();
                Thread.sleep(delay.toMillis());
                silent.set(System.nanoTime() - start);
            } else if (request.body().contains("\"decide\":true")) {
                decided.compareAndSet(0, System.nanoTime());
            }
            return gateway.forward(request);
        });

        long start = System.nanoTime();
        wrap(survivor, orders());
        Await.until("the rollback", () -> orders().prepared().isEmpty());

        assertThat(Duration.ofNanos(decided.get() - start - silent.get())).isGreaterThanOrEqualTo(delay);
    }

    @KeptAndBroken(
            in = "Transaction",
            replace = "commit(id, resources,",
            with = "commit(id, List.copyOf(resources).subList(0, 1),")
    void rule12TheClusterKeepsACommitForEachResource(boolean kept) throws Exception {
        Triumvir triumvir = start(owner());
        put("a", connect(triumvir, orders()), connect(triumvir, stock(), failingCommits()));
        awaitConfirmed(triumvir);
        assertThat(outside(triumvir, orders().name()).number("owed")).isZero();
        assertThat(outside(triumvir, stock().name()).number("owed")).isEqualTo(kept ? 1 : 0);

        recover(survivor(), stock());

        assertThat(orders().items()).containsExactly("a");
        assertThat(stock().items()).hasSize(kept ? 1 : 0);
    }

    @KeptAndBroken(in = "Transaction", replace = "resources.remove(branch.id.resource());", with = "")
    void rule13TheOwnerConfirmsNoFailedBranch(boolean kept) throws Exception {
        Triumvir triumvir = start(owner());
        var faults = new Faults();
        XADataSource source = wrap(triumvir, orders(), faults.failOnce("commit", XAException.XAER_NOTA));
        Session first = connect(orders(), source);
        Session second = connect(orders(), source);
        transact(() -> {
            first.put("a");
            second.put("b");
        });
        awaitConfirmed(triumvir);

        Triumvir survivor = start(survivor());
        wrap(survivor, orders());

        awaitFinishedOrStuck(survivor, orders());
        assertThat(orders().items()).isEqualTo(kept ? List.of("a", "b") : List.of("b"));
    }

    @KeptAndBroken(in = "Recovery", replace = "hasFailed = true;", with = "")
    void rule13RecoveryConfirmsNoFailedBranch(boolean kept) throws Exception {
        Triumvir triumvir = start(owner());
        put("a", connect(triumvir, orders(), failingCommits()), connect(triumvir, stock()));

        Triumvir survivor = start(survivor());
        // On a lost connection, MariaDB's driver throws the code of success.
        wrap(survivor, orders(), new Faults().failOnce("commit", 0));

        awaitFinishedOrStuck(survivor, orders());
        assertThat(orders().items()).hasSize(kept ? 1 : 0);
    }

    @Test
    void rule13ABranchThatIsPreparedAfterTheScanIsNotOverlooked() throws Exception {
        Triumvir triumvir = start(owner());
        Faults faults = failingCommits();
        faults.on("prepare", (real, arguments) -> {
            faults.freezeBefore("prepare");
            return real.call();
        });
        XADataSource source = wrap(triumvir, orders(), faults);
        Session first = connect(orders(), source);
        Session second = connect(orders(), source);
        var owner = Shared.background(() -> transact(() -> {
            first.put("a");
            second.put("b");
        }));
        faults.awaitFrozen();
        Gateway gateway = gateway();
        gateway.on("resolve", request -> {
            if (request.body().contains("\"decide\":true")) {
                faults.thaw();
                owner.get();
            }
            return gateway.forward(request);
        });

        Triumvir survivor = start(survivor(gateway.address()));
        wrap(survivor, orders());

        assertThat(owner.get().outcome()).isEqualTo(COMMITTED);
        awaitFinishedOrStuck(survivor, orders());
        assertThat(orders().items()).containsExactly("a", "b");
    }

    private static void awaitFinishedOrStuck(Triumvir survivor, Store store) {
        Await.until(
                "recovery",
                () -> store.prepared().isEmpty()
                        || !status(survivor, store.name()).stuck().isEmpty());
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void aConfirmedBranchWaitsForAnOperatorWithAStatementThatWorks(boolean isPostgres) throws Exception {
        Store store = isPostgres ? stock() : mariaDb();
        Triumvir triumvir = start(owner());
        Session lying = connect(triumvir, store, new Faults().on("commit", (real, arguments) -> null));
        put("a", lying, connect(triumvir, orders()));
        lying.xa().close();
        awaitConfirmed(triumvir);
        triumvir.close();

        Triumvir survivor = start(survivor());
        wrap(survivor, store);
        Await.until(
                "the report",
                () -> !outside(survivor, store.name()).list("stuck").isEmpty());
        var stuck = new Json(
                (Map<?, ?>) outside(survivor, store.name()).list("stuck").get(0));
        assertThat(status(survivor, store.name()).stuck()).containsExactly(stuck.text("id"));
        store.server().execute(store.database(), stuck.text("commit"));

        assertThat(store.items()).containsExactly("a");
        Await.until(
                "the end of the report",
                () -> outside(survivor, store.name()).list("stuck").isEmpty());
    }

    @KeptAndBroken(in = "Recovery", replace = "line.disconnect();", with = "if (scan != null) return true;")
    void rule14OnlyACompleteScanShowsWhatIsAbsent(boolean kept) throws Exception {
        Triumvir triumvir = start(owner());
        put("a", connect(triumvir, orders(), failingCommits()), connect(triumvir, stock()));

        Triumvir blind = start(owner().scanInterval(SOON).owedInterval(Duration.ofMillis(1)));
        var scans = new Faults();
        wrap(blind, orders(), scans);
        scans.awaitScans(1);
        scans.fail("recover", XAException.XAER_RMFAIL);
        scans.awaitScans(4);

        assertThat(orders().prepared()).hasSize(1);
        assertThat(outside(triumvir, orders().name()).number("owed")).isEqualTo(kept ? 1 : 0);
    }

    @Test
    void rule14AStandbyShowsNothingAbsent() throws Exception {
        Database server = Shared.create(closing(Postgres.start()), "stock");
        var store = new Store("standby" + number, server, "stock");
        Triumvir triumvir = start(owner());
        put("a", connect(triumvir, store, failingCommits()), connect(triumvir, orders()));
        triumvir.close();
        server.execute(
                "stock",
                "copy (select) to '"
                        + server.query("stock", "show data_directory").get(0) + "/standby.signal'");
        server.restart();
        assertThat(store.prepared()).isEmpty();

        var scans = new Faults();
        wrap(start(survivor().owedInterval(Duration.ofMillis(1))), store, scans);
        scans.awaitScans(4);
        server.execute("stock", "select pg_promote(true, 600)");

        Await.until(
                "recovery",
                () -> store.items().size() == 1
                        || !outside(triumvir, store.name()).list("stuck").isEmpty());
        assertThat(store.items()).containsExactly("a");
    }

    @Test
    void rule14WhatADeadOwnerHasCommittedIsConfirmed() throws Exception {
        Gateway lossy = gateway();
        lossy.on("confirm", request -> new Gateway.Answer(200, "{}"));
        Triumvir triumvir = start(owner(lossy.address()));
        var faults = new Faults();
        Session orders = connect(triumvir, orders(), faults);
        Session stock = connect(triumvir, stock());
        put("finished", orders, stock);
        faults.fail("commit", XAException.XAER_RMFAIL);
        put("prepared", orders, stock);

        Gateway gateway = gateway();
        Triumvir survivor = start(owner(gateway.address()).scanInterval(SOON).owedInterval(Duration.ofMillis(1)));
        var scans = new Faults();
        wrap(survivor, orders(), scans);
        // The same name, at another place.
        Triumvir other = start(owner().scanInterval(SOON).owedInterval(Duration.ofMillis(1)));
        var otherScans = new Faults();
        wrap(other, new Store(orders().name(), Shared.postgres(), "stock"), otherScans);
        scans.awaitScans(4);
        otherScans.awaitScans(4);

        Json owed = outside(triumvir, orders().name());
        assertThat(owed.number("owed")).isEqualTo(1);
        assertThat(owed.text("oldest_owed"))
                .isEqualTo(orders().prepared().get(0).transaction());
        assertThat(gateway.requests("confirm")).isNotEmpty().allMatch(request -> request.body()
                .contains("\"absent\":true"));
    }

    @KeptAndBroken(in = "Recovery", replace = "link.evict(one.branch().connection())", with = "link.evict(\"\")")
    void rule15TheConnectionOfAFrozenOwnerIsKilled(boolean kept) throws Exception {
        Triumvir triumvir = start(owner());
        Faults frozen = new Faults().freezeBefore("commit");
        Session stock = connect(triumvir, mariaDb(), frozen);
        Session orders = connect(triumvir, orders());
        var owner = Shared.background(() -> put("a", orders, stock));
        frozen.awaitFrozen();

        Triumvir survivor = start(survivor());
        wrap(survivor, mariaDb());
        Await.until(
                "recovery",
                () -> mariaDb().prepared().isEmpty()
                        || status(survivor, mariaDb().name()).error().orElse("").contains("XAER_NOTA"));

        assertThat(mariaDb().items()).hasSize(kept ? 1 : 0);
        frozen.thaw();
        assertThat(owner.get().outcome()).isEqualTo(COMMITTED);
        assertThat(mariaDb().items()).containsExactly("a");
    }

    @Test
    void rule15AfterARestartNoConnectionIsKilled() throws Exception {
        Database server = Shared.create(closing(MariaDb.start()), "stock");
        var store = new Store("maria" + number, server, "stock");
        String uptime = "select variable_value from information_schema.global_status where variable_name = 'UPTIME'";
        Await.until("a second of uptime", () -> !server.query("stock", uptime).equals(List.of("0")));
        Triumvir triumvir = start(owner());
        Session doomed = connect(triumvir, store, failingCommits());
        long taken = doomed.number();
        put("a", connect(triumvir, orders()), doomed);
        triumvir.close();

        server.restart();
        Session innocent = connect(store, server.xaDataSource("stock"));
        while (innocent.number() < taken) {
            innocent.xa().close();
            innocent = connect(store, server.xaDataSource("stock"));
        }
        assertThat(innocent.number()).isEqualTo(taken);
        recover(survivor(), store);

        assertThat(store.items()).containsExactly("a");
        innocent.execute("select 1");
    }

    /** The branch is as replication brings it from a former primary that had started in the same second. */
    @Test
    void rule15AfterAFailoverNoConnectionIsKilled() throws Exception {
        Triumvir triumvir = start(owner());
        Session innocent = connect(triumvir, mariaDb());
        String sameNumberAndStart = ((Member) innocent.xa().getXAResource()).link.id();
        BranchId former = branch(triumvir, null, mariaDb().name() + "@former");
        mariaDb().plant(
                new BranchId(former.transaction(), former.cluster(), former.resource(), "0", sameNumberAndStart), "a");

        recover(survivor(), mariaDb());

        innocent.execute("select 1");
    }

    @Test
    void aMariaDbBranchThatHasOnlyReadIsNoHeuristicOutcome() throws Exception {
        Triumvir triumvir = start(owner());
        Session reader = connect(triumvir, mariaDb(), failingCommits());
        Session orders = connect(triumvir, orders());
        transact(() -> {
            reader.enlist();
            reader.execute("select count(*) from items");
            orders.put("a");
        });

        recover(survivor().owedInterval(SOON), mariaDb());

        Await.until(
                "the confirmation", () -> outside(triumvir, mariaDb().name()).number("owed") == 0);
        assertThat(outside(triumvir, mariaDb().name()).list("ended_otherwise")).isEmpty();
    }

    @KeptAndBroken(in = "Transaction", replace = "!branch.member.resource.awaitFirstScan()", with = "false")
    void rule17NothingIsPreparedWhereRecoveryCannotScan(boolean kept) throws Exception {
        Triumvir triumvir = start(owner());
        Faults blind = new Faults().on("recover", (real, arguments) -> {
            throw new XAException("permission denied");
        });
        Session stock = connect(triumvir, stock(), blind);

        Told told = put("a", connect(triumvir, orders()), stock);

        assertThat(blind.count("prepare")).isEqualTo(kept ? 0 : 1);
        if (kept) {
            assertThat(told.reason()).hasMessageContainingAll(stock().name(), "permission denied");
            assertThat(orders().items()).isEmpty();
            assertThat(triumvir.status().isHealthy()).isFalse();
            Await.until(
                    "the report",
                    () -> outside(triumvir, stock().name()).text("error").contains("permission denied"));
        }
    }
}
