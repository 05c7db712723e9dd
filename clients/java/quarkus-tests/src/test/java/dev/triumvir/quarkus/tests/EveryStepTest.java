package dev.triumvir.quarkus.tests;

import static org.assertj.core.api.Assertions.assertThat;

import dev.triumvir.junit.Node;
import dev.triumvir.servers.Server;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

/** A pod fails with a transaction at every step of the commit. The pod that finishes them gets no request at all. */
@Tag("long")
class EveryStepTest {
    @AutoClose
    private static final Servers SERVERS = Servers.start();

    @Test
    void killed() throws Exception {
        try (var shop = new Shop("killed", SERVERS)) {
            shop.stopAtEveryStep().process().kill();
            shop.start();
            shop.audit();
            assertThat(shop.committed()).containsExactlyInAnyOrderElementsOf(Shop.DECIDED);
        }
    }

    @Test
    void paused() throws Exception {
        try (var shop = new Shop("paused", SERVERS)) {
            Pod victim = shop.stopAtEveryStep();
            victim.process().pause();
            shop.start();
            shop.awaitRecovery();
            assertThat(shop.committed()).containsExactlyInAnyOrderElementsOf(Shop.DECIDED);

            victim.proceed();
            victim.process().resume();
            victim.awaitOutcomes();
            shop.audit();
            assertThat(victim.attempts("committed")).containsAll(Shop.DECIDED);
            assertThat(shop.committed()).doesNotContain("prepared-1", "prepared-2");
        }
    }

    @Test
    void aCleanStopLeavesNothingPrepared() throws Exception {
        try (var shop = new Shop("stopped", SERVERS)) {
            shop.stopAtEveryStep().process().stop("TERM");
            shop.audit();
            assertThat(shop.committed()).containsAll(Shop.DECIDED).contains("prepared-1", "prepared-2");
        }
    }

    @Test
    void bothDatabasesCrash() throws Exception {
        try (var shop = new Shop("crashed", SERVERS)) {
            Pod victim = shop.stopAtEveryStep();
            SERVERS.databases().forEach(Server::kill);
            victim.proceed();
            victim.awaitOutcomes();
            SERVERS.databases().forEach(Server::restart);
            shop.awaitRecovery();
            assertThat(victim.ready().get("/order/later/entity,stock,keys")).isEqualTo("committed");
            shop.audit();
            assertThat(victim.attempts("committed")).containsAll(Shop.DECIDED);
        }
    }

    /** The commit requests wait in the sockets of the cluster, which reads them after the pod has given up. */
    @Test
    void theClusterIsPaused() throws Exception {
        try (var shop = new Shop("silent", SERVERS)) {
            Pod victim = shop.stopAtEveryStep("quarkus.triumvir.commit-timeout=15s");
            Node replica = SERVERS.cluster().replica(1);
            replica.pause();
            try {
                victim.proceed();
                victim.awaitOutcomes();
                victim.process().await("readiness to go down", () -> victim.get("/q/health/ready").contains("DOWN"));
            } finally {
                replica.resume();
            }
            shop.awaitRecovery();
            victim.ready();
            assertThat(victim.attempts("unknown")).contains("prepared-2");
            assertThat(victim.attempts("id")).hasSameSizeAs(victim.attempts("unknown"));
            for (String unknown : victim.attempts("id")) {
                String[] attemptAndId = unknown.split(" ", 2);
                assertThat(victim.get("/abort?id=" + attemptAndId[1]))
                        .isEqualTo(shop.committed().contains(attemptAndId[0]) ? "COMMITTED" : "ROLLED_BACK");
            }
            shop.audit();
            assertThat(victim.attempts("committed")).containsAll(Shop.DECIDED);
        }
    }
}
