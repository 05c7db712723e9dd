package dev.triumvir.spring;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.sun.net.httpserver.HttpServer;
import dev.triumvir.junit.LocalCluster;
import dev.triumvir.servers.Artemis;
import dev.triumvir.servers.Classic;
import dev.triumvir.servers.Database;
import dev.triumvir.servers.MariaDb;
import dev.triumvir.servers.Postgres;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicInteger;
import org.springframework.util.function.ThrowingSupplier;

/** The servers that all tests share. They start side by side, and end with the JVM. */
final class Servers {
    /** What the cluster has sent to its trace collector. */
    static final List<String> TRACES = new CopyOnWriteArrayList<>();

    private static final AtomicInteger NUMBERS = new AtomicInteger();
    private static final CompletableFuture<LocalCluster> CLUSTER = start(() -> LocalCluster.builder()
            .tls()
            .participant("cache", "kv")
            .flags("--trace-endpoint", collector())
            .build()
            .start());
    private static final CompletableFuture<Database> ORDERS = start(() -> withTable(Postgres.start(), "orders"));
    private static final CompletableFuture<Database> STOCK =
            start(() -> withTable(MariaDb.start("--innodb-lock-wait-timeout=3600"), "stock"));
    private static final CompletableFuture<Classic> CLASSIC = start(Classic::start);
    private static final CompletableFuture<Artemis> ARTEMIS = start(Artemis::start);

    private Servers() {}

    /** Requires mTLS, and has the key-value participant {@code cache}. */
    static LocalCluster cluster() {
        return CLUSTER.join();
    }

    /** PostgreSQL with the database and the table {@code orders}. */
    static Database orders() {
        return ORDERS.join();
    }

    /** MariaDB with the database and the table {@code stock}. */
    static Database stock() {
        return STOCK.join();
    }

    static Classic classic() {
        return CLASSIC.join();
    }

    static Artemis artemis() {
        return ARTEMIS.join();
    }

    /** A key that no other test uses. */
    static int nextNumber() {
        return NUMBERS.incrementAndGet();
    }

    /** The names of the databases that have committed this key. */
    static List<String> having(int number) throws SQLException {
        List<String> names = new ArrayList<>();
        names.addAll(orders().query("orders", "select 'orders' from orders where id = " + number));
        names.addAll(stock().query("stock", "select 'stock' from stock where id = " + number));
        return names;
    }

    private static Database withTable(Database server, String name) throws SQLException {
        server.create(name);
        server.execute(name, "create table " + name + " (id int primary key)");
        return server;
    }

    private static String collector() throws Exception {
        HttpServer server = HttpServer.create(new InetSocketAddress(InetAddress.getLoopbackAddress(), 0), 0);
        server.createContext("/", exchange -> {
            try (exchange) {
                TRACES.add(new String(exchange.getRequestBody().readAllBytes(), UTF_8));
                exchange.sendResponseHeaders(200, -1);
            }
        });
        server.start();
        return "http://127.0.0.1:" + server.getAddress().getPort() + "/v1/traces";
    }

    private static <T> CompletableFuture<T> start(ThrowingSupplier<T> server) {
        return CompletableFuture.supplyAsync(server, task -> new Thread(task).start());
    }
}
