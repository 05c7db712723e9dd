package dev.triumvir.crash;

import static org.assertj.core.api.Assertions.assertThat;

import dev.triumvir.junit.LocalCluster;
import dev.triumvir.junit.Node;
import dev.triumvir.servers.Database;
import dev.triumvir.servers.Server;
import java.util.List;
import java.util.function.Supplier;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestInstance;

/** A pod is killed or paused with a transaction at every step of the commit, and another pod finishes them. */
@TestInstance(TestInstance.Lifecycle.PER_CLASS)
abstract class EveryStep {
    private Servers servers;

    abstract List<Supplier<Database>> databases();

    @BeforeAll
    void start() {
        servers = Servers.start(LocalCluster.builder(), databases());
    }

    @AfterAll
    void stop() {
        servers.close();
    }

    @Test
    void killed() throws Exception {
        try (var shop = new Shop("killed", servers)) {
            shop.stopAtEveryStep().process().kill();
            shop.start("survivor", 2).awaitReady();
            shop.audit();
            assertThat(shop.committed()).doesNotContainAnyElementsOf(shop.inDoubt());
        }
    }

    @Test
    void paused() throws Exception {
        try (var shop = new Shop("paused", servers)) {
            Pod victim = shop.stopAtEveryStep();
            victim.process().pause();
            shop.start("survivor", 2).awaitReady();
            shop.awaitRecovery();
            assertThat(shop.committed()).containsAll(shop.decided());

            victim.proceed();
            victim.process().resume();
            victim.awaitOutcomes();
            shop.audit();
            assertThat(victim.attempts("committed")).containsAll(shop.decided());
            assertThat(shop.committed()).doesNotContainAnyElementsOf(shop.inDoubt());
        }
    }

    @Test
    @Tag("long")
    void allResourcesCrash() throws Exception {
        try (var shop = new Shop("crashed", servers)) {
            Pod victim = shop.stopAtEveryStep();
            servers.resources().forEach(Server::kill);
            victim.proceed();
            victim.awaitOutcomes();
            servers.resources().parallelStream().forEach(Server::restart);
            shop.audit();
            assertThat(victim.attempts("committed")).containsAll(shop.decided());
        }
    }

    /** The commit requests wait in the sockets of the cluster, which reads them after the pod has given up. */
    @Test
    @Tag("long")
    void theClusterIsPaused() throws Exception {
        try (var shop = new Shop("unknown", servers)) {
            Pod victim = shop.stopAtEveryStep();
            Node replica = servers.cluster().replica(1);
            replica.pause();
            try {
                victim.proceed();
                victim.awaitOutcomes();
            } finally {
                replica.resume();
            }
            shop.audit();
            assertThat(victim.attempts("committed")).containsAll(shop.decided());
            assertThat(victim.attempts("unknown")).isNotEmpty();
        }
    }
}
