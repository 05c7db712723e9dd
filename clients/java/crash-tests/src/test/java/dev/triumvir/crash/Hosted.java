package dev.triumvir.crash;

import dev.triumvir.junit.LocalCluster;
import dev.triumvir.servers.Database;
import dev.triumvir.servers.Postgres;
import dev.triumvir.servers.Router;
import java.io.IOException;
import java.sql.SQLException;
import java.util.List;
import java.util.function.Supplier;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestInstance;

/** The cluster has adapters for the databases, and finishes what a pod has left. The pod knows them by other addresses. */
@TestInstance(TestInstance.Lifecycle.PER_CLASS)
abstract class Hosted {
    private List<Database> servers;
    private List<Router> routers;
    private LocalCluster cluster;

    abstract List<Supplier<Database>> databases();

    @BeforeAll
    void start() throws SQLException {
        servers = databases().parallelStream().map(Supplier::get).toList();
        routers = servers.stream().map(Router::new).toList();
        LocalCluster.Builder builder = LocalCluster.builder();
        for (Database server : servers) {
            Ledger.install(server);
            String scheme = server instanceof Postgres ? "postgres" : "mysql";
            builder.flags(
                    "--database",
                    "%s=%s://%s@%s/%s".formatted(server, scheme, server.user(), server.address(), Ledger.DATABASE));
        }
        cluster = builder.build().start();
    }

    @AfterAll
    void stop() throws IOException {
        cluster.close();
        for (Router router : routers) {
            router.close();
        }
        servers.forEach(Database::close);
    }

    private Ledger ledger(String name) throws IOException {
        return new Ledger(
                name,
                cluster,
                routers.stream().map(router -> router.url(Ledger.DATABASE)).toList());
    }

    @Test
    void theOnlyPodIsKilledForGood() throws Exception {
        try (Ledger ledger = ledger("killed")) {
            ledger.startAndStopAtEveryStep("victim").process().kill();
            ledger.audit(servers);
        }
    }

    @Test
    @Tag("long")
    void theOnlyPodIsFrozen() throws Exception {
        try (Ledger ledger = ledger("frozen")) {
            Pod victim = ledger.startAndStopAtEveryStep("victim");
            victim.process().pause();
            ledger.audit(servers);

            victim.proceed();
            victim.process().resume();
            int orders = Step.all(servers.size()).size();
            victim.process().await("all orders", () -> victim.attempts("committed").size() >= orders);
            ledger.audit(servers);
        }
    }

    @Test
    @Tag("long")
    void aPodAndTheAdaptersRecoverAtOnce() throws Exception {
        try (Ledger ledger = ledger("both")) {
            Pod survivor = ledger.start("survivor");
            survivor.awaitReady();
            for (int round = 0; round < 2; round++) {
                ledger.startAndStopAtEveryStep("victim" + round).process().kill();
                ledger.place(survivor, 5);
                ledger.audit(servers);
            }
        }
    }
}
