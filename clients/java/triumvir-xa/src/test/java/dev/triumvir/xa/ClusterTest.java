package dev.triumvir.xa;

import static dev.triumvir.xa.Outcome.COMMITTED;
import static dev.triumvir.xa.Outcome.ROLLED_BACK;
import static dev.triumvir.xa.Outcome.UNKNOWN;
import static org.assertj.core.api.Assertions.assertThat;

import dev.triumvir.junit.LocalCluster;
import dev.triumvir.junit.Node;
import dev.triumvir.junit.internal.Await;
import dev.triumvir.xa.internal.cluster.Cluster;
import dev.triumvir.xa.internal.cluster.Ids;
import dev.triumvir.xa.internal.commit.Coordinator;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Stream;
import javax.sql.XADataSource;
import javax.transaction.xa.XAException;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

/** Replicas that lead, die, hang or were never there. */
class ClusterTest extends Scenario {
    private static final Duration SHORT = Duration.ofSeconds(1);

    @Test
    void commitsFindTheLeaderAndSurviveItsDeath() throws Exception {
        LocalCluster cluster =
                closing(LocalCluster.builder().replicas(3).build().start());
        List<Gateway> gateways = new ArrayList<>();
        for (String address : cluster.addresses()) {
            gateways.add(closing(new Gateway(address)));
        }
        Triumvir triumvir = start(
                owner(String.join(",", gateways.stream().map(Gateway::address).toList())));
        Session orders = connect(triumvir, orders());
        Session stock = connect(triumvir, stock());
        var count = new AtomicInteger();
        List<Outcome> outcomes = new ArrayList<>();

        for (int round = 0; round < 2; round++) {
            Await.until("three commits in a row at the leader", () -> {
                Gateway leader = gateways.get(cluster.allReplicas().indexOf(cluster.leader()));
                int before = leader.requests("commit").size();
                for (int i = 0; i < 3; i++) {
                    outcomes.add(
                            put("item" + count.incrementAndGet(), orders, stock).outcome());
                }
                return leader.requests("commit").size() == before + 3;
            });
            if (round == 0) {
                cluster.leader().kill();
                outcomes.add(
                        put("item" + count.incrementAndGet(), orders, stock).outcome());
            }
        }

        assertThat(outcomes).containsOnly(COMMITTED);
        assertThat(orders().items()).hasSize(count.get()).isEqualTo(stock().items());
    }

    @Test
    void aClusterThatHangsLeavesOneOutcomeUnknownAndThenNothingIsPrepared() throws Exception {
        LocalCluster cluster = closing(LocalCluster.builder().build().start());
        Triumvir triumvir = start(owner(cluster.replicas()).commitTimeout(SHORT));
        Faults faults = new Faults().on("prepare", (real, arguments) -> {
            cluster.replica(1).pause();
            return real.call();
        });
        XADataSource ordersSource = wrap(triumvir, orders(), faults);
        XADataSource stockSource = wrap(triumvir, stock());
        Session orders = connect(orders(), ordersSource);
        Session stock = connect(stock(), stockSource);

        // On a slow machine, the short timeout can make the cluster seem silent before it is paused.
        Told told = null;
        while (faults.count("prepare") == 0) {
            awaitHealthy(triumvir);
            told = transact(() -> {
                orders.put("a");
                stock.put("a");
                // So long a request blocks its write.
                triumvir.add("store", Map.of("request", "x".repeat(12 << 20)));
            });
        }
        Told next = put("b", connect(orders(), ordersSource), connect(stock(), stockSource));

        assertThat(told.outcome()).isEqualTo(UNKNOWN);
        assertThat(orders.sql().isClosed()).isTrue();
        assertThat(next.outcome()).isEqualTo(ROLLED_BACK);
        assertThat(next.reason()).hasMessageContaining("silent");
        assertThat(orders().prepared()).hasSize(1);
        cluster.replica(1).resume();
        recover(survivor(cluster.replicas()), orders(), stock());
        assertThat(orders().items()).isEmpty();
        assertThat(stock().items()).isEmpty();
    }

    @Test
    void aRefusedConnectionLeavesNoDoubt() throws Exception {
        LocalCluster cluster = closing(LocalCluster.builder().build().start());
        cluster.replica(1).kill();
        Coordinator coordinator =
                start(owner(cluster.replicas()).commitTimeout(SHORT)).coordinator();

        Cluster.Decision decision = coordinator.cluster.commit(coordinator.ids.next(), List.of("db"), List.of(), null);

        assertThat(decision.outcome()).isEqualTo(ROLLED_BACK);
    }

    @Test
    void withoutAClusterOnlyOneResourceCommits() throws Exception {
        LocalCluster cluster = closing(LocalCluster.builder().build().start());
        Node replica = cluster.replica(1);
        Triumvir early = start(owner(cluster.replicas()).commitTimeout(SHORT).scanInterval(SOON));
        Session[] ofEarly = {connect(early, orders()), connect(early, stock())};
        awaitHealthy(early);
        replica.kill();
        Await.until(
                "the silence", () -> early.status().clusterError().orElse("").contains("refused"));
        Triumvir late = start(owner(cluster.replicas()).commitTimeout(SHORT).scanInterval(SOON));
        Session[] ofLate = {connect(late, orders()), connect(late, stock())};

        for (Session[] sessions : List.of(ofEarly, ofLate)) {
            Told told = put("both", sessions);
            assertThat(told.outcome()).isEqualTo(ROLLED_BACK);
            assertThat(told.reason().isTransient()).isTrue();
        }
        assertThat(put("early", ofEarly[0]).outcome()).isEqualTo(COMMITTED);
        assertThat(put("late", ofLate[0]).outcome()).isEqualTo(COMMITTED);

        assertThat(orders().items()).containsExactly("early", "late");
        assertThat(orders().prepared()).isEmpty();
        assertThat(late.status().isHealthy()).isFalse();
        replica.restart();
        awaitHealthy(early);
        awaitHealthy(late);
    }

    @Test
    void moreThanAThousandIdsArePagedAndSplit() throws Exception {
        Coordinator coordinator = start(owner()).coordinator();
        String resource = "many" + number + "@aaaaaa";
        coordinator.ids.clusterId();
        List<String> ids = Stream.generate(coordinator.ids::next)
                .limit(Cluster.IDS_MAX + 50)
                .toList();
        List<Future<Boolean>> threads = new ArrayList<>();
        for (int from = 0; from < ids.size(); from += 50) {
            List<String> some = ids.subList(from, from + 50);
            threads.add(Shared.background(() -> some.stream()
                    .allMatch(id -> coordinator
                                    .cluster
                                    .commit(id, List.of(resource), List.of(), null)
                                    .outcome()
                            == COMMITTED)));
        }
        for (Future<Boolean> thread : threads) {
            assertThat(thread.get()).isTrue();
        }

        assertThat(coordinator.cluster.owed(resource)).containsExactlyInAnyOrderElementsOf(ids);
        coordinator.cluster.confirm(resource, ids, false, null);
        assertThat(coordinator.cluster.owed(resource)).isEmpty();
    }

    @Test
    void idsHaveTheClustersTime() throws Exception {
        long future = System.currentTimeMillis() + Duration.ofDays(400).toMillis();
        Gateway gateway = gateway();
        gateway.on(
                "cluster",
                request -> gateway.requests("cluster").size() == 1
                        ? new Gateway.Answer(200, "{\"id\": null, \"time_millis\": 1}")
                        : new Gateway.Answer(200, "{\"id\": \"0123456789abcdef\", \"time_millis\": " + future + "}"));
        Ids ids = start(owner(gateway.address())).coordinator().ids;

        assertThat(ids.clusterId()).isEqualTo("01234567");
        String id = Ids.checked(ids.next());
        assertThat(Long.parseLong(id.replace("-", ""), 0, 12, 16))
                .isBetween(future, future + Duration.ofHours(1).toMillis());
    }

    @Test
    void aLostOutcomeIsLeftToAnOperator() throws Exception {
        Triumvir triumvir = start(owner());
        put(
                "a",
                connect(triumvir, orders(), new Faults().fail("commit", XAException.XAER_RMFAIL)),
                connect(triumvir, stock()));
        Gateway gateway = gateway();
        gateway.on(
                "resolve",
                request ->
                        new Gateway.Answer(200, gateway.forward(request).body().replace("\"commit\"", "\"lost\"")));

        Triumvir survivor = start(survivor(gateway.address()));
        wrap(survivor, orders());
        Await.until(
                "the status", () -> !status(survivor, orders().name()).stuck().isEmpty());

        assertThat(orders().prepared()).hasSize(1);
    }

    @Test
    @Tag("long")
    void rule12ACommitOutlivesTheRetention() throws Exception {
        LocalCluster cluster = closing(
                LocalCluster.builder().flags("--retention", "40s").build().start());
        Triumvir triumvir = start(owner(cluster.replicas()));
        Session orders = connect(triumvir, orders(), new Faults().fail("commit", XAException.XAER_RMFAIL));
        assertThat(put("a", orders, connect(triumvir, stock())).outcome()).isEqualTo(COMMITTED);
        String later = triumvir.coordinator().ids.next();

        Await.until("a later id to expire", () -> triumvir.abort(later) == UNKNOWN);
        recover(survivor(cluster.replicas()), orders());

        assertThat(orders().items()).containsExactly("a");
    }
}
