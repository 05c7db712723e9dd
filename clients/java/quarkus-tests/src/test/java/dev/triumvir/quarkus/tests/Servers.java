package dev.triumvir.quarkus.tests;

import dev.triumvir.junit.LocalCluster;
import dev.triumvir.servers.Database;
import dev.triumvir.servers.MariaDb;
import dev.triumvir.servers.Postgres;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;

/** A cluster with the participant {@code keys}, and two databases. It has no adapter for those. */
record Servers(LocalCluster cluster, Database postgres, Database mariadb) implements AutoCloseable {
    /** Starts them side by side. */
    static Servers start() {
        Executor threads = task -> new Thread(task).start();
        var postgres = CompletableFuture.supplyAsync(Postgres::start, threads);
        var mariadb = CompletableFuture.supplyAsync(MariaDb::start, threads);
        // A slow machine must not abort a transaction.
        var cluster = LocalCluster.builder().flags("--vote-timeout", "60s", "--away-after", "60s");
        return new Servers(cluster.participant("keys", "kv").build().start(), postgres.join(), mariadb.join());
    }

    List<Database> databases() {
        return List.of(postgres, mariadb);
    }

    @Override
    public void close() {
        databases().forEach(Database::close);
        cluster.close();
    }
}
