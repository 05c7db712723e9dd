package dev.triumvir.xa;

import dev.triumvir.junit.LocalCluster;
import dev.triumvir.servers.Artemis;
import dev.triumvir.servers.Broker;
import dev.triumvir.servers.Classic;
import dev.triumvir.servers.Database;
import dev.triumvir.servers.MariaDb;
import dev.triumvir.servers.Postgres;
import java.sql.SQLException;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicInteger;

/**
 * The servers that all tests share. Each starts at its first use, and ends with the JVM. No test stops one. The class
 * is public because a {@link Mutant} uses it from another class loader.
 */
public final class Shared {
    private static final AtomicInteger NUMBER = new AtomicInteger();
    private static final FutureTask<LocalCluster> CLUSTER = new FutureTask<>(
            () -> LocalCluster.builder().participant("store", "kv").build().start());
    private static final FutureTask<Database> POSTGRES =
            new FutureTask<>(() -> create(Postgres.start(), "orders", "stock"));
    private static final FutureTask<Database> MARIADB = new FutureTask<>(() -> create(MariaDb.start(), "stock"));
    private static final FutureTask<Broker> CLASSIC = new FutureTask<>(Classic::start);
    private static final FutureTask<Broker> ARTEMIS = new FutureTask<>(Artemis::start);

    private Shared() {}

    public static int nextNumber() {
        return NUMBER.incrementAndGet();
    }

    public static LocalCluster cluster() {
        return get(CLUSTER);
    }

    public static Database postgres() {
        return get(POSTGRES);
    }

    public static Database mariaDb() {
        return get(MARIADB);
    }

    public static Broker broker(String kind) {
        return get(kind.equals("classic") ? CLASSIC : ARTEMIS);
    }

    /** Creates databases with the table {@code items}. */
    public static Database create(Database server, String... databases) throws SQLException {
        for (String database : databases) {
            server.create(database);
            server.execute(database, "create table items (item varchar(80) primary key)");
        }
        return server;
    }

    /** Starts the work in a new thread. */
    public static <T> FutureTask<T> background(Callable<T> work) {
        var task = new FutureTask<>(work);
        var thread = new Thread(task);
        thread.setDaemon(true);
        thread.start();
        return task;
    }

    private static <T> T get(FutureTask<T> server) {
        server.run();
        try {
            return server.get();
        } catch (InterruptedException | ExecutionException e) {
            throw new IllegalStateException("a server has not started", e);
        }
    }
}
