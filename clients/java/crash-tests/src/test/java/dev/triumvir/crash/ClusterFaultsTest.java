package dev.triumvir.crash;

import static org.assertj.core.api.Assertions.assertThat;

import dev.triumvir.junit.LocalCluster;
import dev.triumvir.junit.Node;
import dev.triumvir.junit.internal.Await;
import dev.triumvir.servers.Database;
import dev.triumvir.servers.MariaDb;
import dev.triumvir.servers.Postgres;
import java.util.List;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.Supplier;
import java.util.regex.Pattern;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

/** Pods die while the cluster loses its leader, or forgets outcomes. */
@Tag("long")
class ClusterFaultsTest {
    private static final List<Supplier<Database>> DATABASES = List.of(Postgres::start, MariaDb::start);
    private static final Pattern ID = Pattern.compile("\\p{XDigit}{8}(-\\p{XDigit}{4}){3}-\\p{XDigit}{12}");

    @Test
    void theLeaderDiesWithThePod() throws Exception {
        try (var servers = Servers.start(LocalCluster.builder().replicas(3), DATABASES);
                var shop = new Shop("leader", servers)) {
            shop.stopAtEveryStep().process().kill();
            servers.cluster().leader().kill();
            shop.start("survivor", 2).awaitReady();
            shop.audit();
            assertThat(shop.committed()).doesNotContainAnyElementsOf(shop.inDoubt());
        }
    }

    @Test
    void noPodRunsUntilLaterOutcomesHaveExpired() throws Exception {
        try (var servers = Servers.start(LocalCluster.builder().flags("--retention", "20s"), DATABASES);
                var shop = new Shop("late", servers)) {
            shop.stopAtEveryStep().process().kill();
            String answer = servers.cluster().run("--timeout", "2m", "commit", "--at", "keys", "put:later=x");
            String later =
                    ID.matcher(answer).results().findFirst().orElseThrow().group();
            Await.until("the horizon", () -> hasExpired(servers.cluster(), later));
            shop.start("survivor", 2).awaitReady();
            shop.audit();
            assertThat(shop.committed()).doesNotContainAnyElementsOf(shop.inDoubt());
        }
    }

    private static boolean hasExpired(LocalCluster cluster, String id) {
        try {
            cluster.run("outcome", id);
            return false;
        } catch (IllegalStateException e) {
            return e.getMessage().contains("TV0004");
        }
    }

    @Test
    void podsAndLeadersAreKilledAtRandom() throws Exception {
        try (var servers = Servers.start(LocalCluster.builder().replicas(3), DATABASES);
                var shop = new Shop("random", servers)) {
            for (int round = 0; round < 5; round++) {
                Pod pod = shop.start("pod" + round, 4);
                pod.awaitReady();
                shop.order(30);
                awaitCommits(pod);
                Node leader = servers.cluster().leader();
                leader.kill();
                shop.order(30);
                awaitCommits(pod);
                pod.process().kill();
                leader.restart();
                servers.cluster().awaitReady();
            }
            shop.start("survivor1", 4);
            shop.start("survivor2", 4);
            shop.audit();
        }
    }

    private static void awaitCommits(Pod pod) {
        int count =
                pod.attempts("committed").size() + ThreadLocalRandom.current().nextInt(1, 20);
        pod.process().await(count + " commits", () -> pod.attempts("committed").size() >= count);
    }
}
