package dev.triumvir.crash;

import dev.triumvir.junit.LocalCluster;
import dev.triumvir.servers.Artemis;
import dev.triumvir.servers.Broker;
import dev.triumvir.servers.Classic;
import dev.triumvir.servers.Database;
import dev.triumvir.servers.Server;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;
import java.util.stream.Stream;

/** A cluster with the participant {@code keys}, both brokers, and databases. The first must not block readers. */
record Servers(LocalCluster cluster, Broker classic, Broker artemis, List<Database> databases)
        implements AutoCloseable {
    /** Starts them side by side. */
    static Servers start(LocalCluster.Builder cluster, List<Supplier<Database>> databases) {
        var classic = begin(Classic::startWithoutCache);
        var artemis = begin(Artemis::start);
        var begun = databases.stream().map(Servers::begin).toList();
        return new Servers(
                cluster.participant("keys", "kv").build().start(),
                classic.join(),
                artemis.join(),
                begun.stream().map(CompletableFuture::join).toList());
    }

    private static <T> CompletableFuture<T> begin(Supplier<T> server) {
        return CompletableFuture.supplyAsync(server, task -> new Thread(task).start());
    }

    List<Broker> brokers() {
        return List.of(classic, artemis);
    }

    List<Server> resources() {
        return Stream.<Server>concat(brokers().stream(), databases.stream()).toList();
    }

    @Override
    public void close() {
        resources().forEach(Server::close);
        cluster.close();
    }
}
