package dev.triumvir.crash;

import static org.assertj.core.api.Assertions.assertThat;

import dev.triumvir.junit.LocalCluster;
import dev.triumvir.servers.Postgres;
import dev.triumvir.servers.Replicated;
import java.util.List;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** A database fails over with a transaction at every step of the commit, and their pod is killed meanwhile. */
@Tag("long")
class DatabaseFailoverTest {
    @ParameterizedTest
    @CsvSource({"postgres,switchover", "postgres,crash", "mariadb,switchover", "mariadb,crash"})
    void anotherPodFollowsAndFinishesEverything(String kind, String event) throws Exception {
        try (var cluster = LocalCluster.builder().build().start();
                var pair = Replicated.start(kind);
                var other = Postgres.start();
                var ledger = new Ledger(
                        event, cluster, List.of(pair.router.url(Ledger.DATABASE), other.url(Ledger.DATABASE)))) {
            Ledger.install(pair.first);
            Ledger.install(other);
            Pod survivor = ledger.start("survivor");
            Pod victim = ledger.start("victim");
            // Its recovery and its pool now have connections to the first primary.
            ledger.place(survivor, 5);
            ledger.audit(List.of(pair.first, other));
            survivor.process().pause();
            ledger.stopAtEveryStep(victim);

            if (event.equals("crash")) {
                pair.first.kill();
            } else {
                pair.demote();
            }
            victim.process().kill();
            pair.promote();
            assertThat(pair.second.prepared(Ledger.DATABASE)).isNotEmpty();
            pair.router.switchTo(pair.second);
            survivor.process().resume();

            ledger.place(survivor, 5);
            ledger.audit(List.of(pair.second, other));
        }
    }
}
