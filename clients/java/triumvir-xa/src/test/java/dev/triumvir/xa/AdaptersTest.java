package dev.triumvir.xa;

import static dev.triumvir.xa.Outcome.COMMITTED;
import static dev.triumvir.xa.Outcome.ROLLED_BACK;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.assertThat;

import com.sun.net.httpserver.HttpServer;
import dev.triumvir.junit.LocalCluster;
import dev.triumvir.junit.internal.Await;
import dev.triumvir.junit.internal.Port;
import dev.triumvir.servers.Nats;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.util.Base64;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

/** A branch, a message and a call of a service in one transaction, with the real adapters. */
@Tag("long")
class AdaptersTest extends Scenario {
    private final List<String> calls = new CopyOnWriteArrayList<>();

    /** Starts a service that refuses bob, and returns its URL. */
    private String startPayments() throws IOException {
        HttpServer server = HttpServer.create(new InetSocketAddress(InetAddress.getLoopbackAddress(), 0), 0);
        server.createContext("/", exchange -> {
            String call = new String(exchange.getRequestBody().readAllBytes(), UTF_8);
            calls.add(call);
            exchange.sendResponseHeaders(call.contains("\"prepare\"") && call.contains("bob") ? 409 : 200, -1);
            exchange.close();
        });
        server.start();
        closing(() -> server.stop(0));
        return "http://" + Port.HOST + ":" + server.getAddress().getPort() + "/";
    }

    @Test
    void aMessageAndACallFollowTheOutcome() throws Exception {
        Nats nats = closing(Nats.start());
        nats.api("STREAM.CREATE.orders", "{\"name\": \"orders\", \"subjects\": [\"placed\"]}");
        LocalCluster cluster = closing(LocalCluster.builder()
                .flags("--vote-timeout", "60s")
                .participant("events", "nats", "--url", "nats://" + nats.address())
                .participant("payments", "service", "--url", startPayments())
                .build()
                .start());
        Triumvir triumvir = start(owner(cluster.replicas()));
        Session orders = connect(triumvir, orders());

        for (String customer : List.of("bob", "ann")) {
            Told told = transact(() -> {
                orders.put(customer);
                triumvir.publish("events", "placed", customer.getBytes(UTF_8));
                triumvir.call("payments", Map.of("account", customer));
            });
            assertThat(told.outcome()).isEqualTo(customer.equals("ann") ? COMMITTED : ROLLED_BACK);
        }

        assertThat(orders().items()).containsExactly("ann");
        Await.until("the commit at the service", () -> calls.stream().anyMatch(call -> call.contains("\"commit\"")));
        Await.until("a message", () -> !nats.api("STREAM.INFO.orders", "").contains("\"messages\":0"));
        assertThat(nats.api("STREAM.MSG.GET.orders", "{\"seq\": 1}"))
                .contains("\"data\":\"" + Base64.getEncoder().encodeToString("ann".getBytes(UTF_8)) + "\"");
    }
}
