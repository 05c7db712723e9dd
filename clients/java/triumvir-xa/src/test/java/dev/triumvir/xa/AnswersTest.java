package dev.triumvir.xa;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.assertThat;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import dev.triumvir.xa.internal.cluster.Json;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.stream.Stream;
import org.junit.jupiter.api.Named;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;

/** Runs the scripted answers that all packages share. The file explains itself. */
class AnswersTest extends Scenario {
    private static final Duration LONG = Duration.ofMinutes(1);
    private static final Json CLUSTER =
            new Json(Map.of("status", 200, "body", Map.of("id", "0123456789abcdef", "time_millis", 1)));

    /** The steps that are left, and the requests that were wrong, are faults. */
    private record End(String result, long runs, List<String> faults) {}

    private static Json shared() throws IOException {
        return Json.parse(Files.readAllBytes(Path.of("../../answers.json")));
    }

    static Stream<Named<Json>> cases() throws IOException {
        return shared().list("cases").stream()
                .map(one -> new Json((Map<?, ?>) one))
                .filter(one -> !one.is("java", false))
                .map(one -> Named.of(one.text("name"), one));
    }

    @ParameterizedTest
    @MethodSource("cases")
    void theClientFollowsTheScript(Json given) throws Exception {
        var expected = new End(given.text("result"), given.number("runs"), List.of());
        Duration patience = given.fields().get("patience") instanceof Number seconds
                ? Duration.ofMillis((long) (1000 * seconds.doubleValue()))
                : LONG;
        End end;
        // The commit timeout also limits each request. If a slow machine misses a short one, the case gets more time.
        do {
            end = play(given, patience);
            patience = patience.multipliedBy(4);
        } while (!end.equals(expected) && patience.compareTo(LONG) < 0);
        assertThat(end).as(given.text("name")).isEqualTo(expected);
    }

    private End play(Json given, Duration patience) throws Exception {
        var script = new Script(given);
        String replicas = String.join(",", serve(script), serve(script), serve(script));
        Triumvir triumvir = start(owner(replicas).commitTimeout(patience));
        Told told;
        do {
            told = transact(() -> {
                script.runs.add(triumvir.transactionId());
                triumvir.add("stock", given.has("prepared") ? Map.of("prepared", true) : Map.of("request", 1));
            });
        } while (told.reason() != null && told.reason().isTransient() && script.runs.size() < given.number("runs"));
        if (told.reason() != null) {
            assertThat(told.reason().transactionId()).contains(script.id());
        }
        return script.end(
                switch (told.outcome()) {
                    case COMMITTED -> "committed";
                    case ROLLED_BACK -> told.reason().isTransient() ? "unavailable" : "refused";
                    case UNKNOWN -> told.reason().isTransient() ? "unknown, but to be run again" : "unknown";
                });
    }

    private String serve(Script script) throws IOException {
        // The first server in the JVM reads it for all.
        System.setProperty("sun.net.httpserver.nodelay", "true");
        InetAddress loopback = InetAddress.getByAddress(new byte[] {127, 0, 0, 1});
        HttpServer server = HttpServer.create(new InetSocketAddress(loopback, 0), 0);
        server.createContext("/", script::handle);
        server.start();
        closing(() -> server.stop(0));
        return "127.0.0.1:" + server.getAddress().getPort();
    }

    private static final class Script {
        final List<String> runs = new CopyOnWriteArrayList<>();
        private final Json answers = shared().object("answers");
        private final Deque<List<String>> steps = new ArrayDeque<>();
        private final List<String> faults = new ArrayList<>();
        private final Map<String, String> commits = new HashMap<>();
        private int lastPort;

        Script(Json given) throws IOException {
            given.list("steps").stream()
                    .map(step -> List.of(step.toString().split(" ")))
                    .filter(step -> !step.contains("-java"))
                    .forEach(steps::add);
        }

        String id() {
            return runs.isEmpty() ? "" : runs.get(runs.size() - 1);
        }

        synchronized End end(String result) {
            steps.stream().filter(step -> !step.contains("any")).forEach(step -> faults.add("missing " + step));
            return new End(result, runs.size(), List.copyOf(faults));
        }

        void handle(HttpExchange exchange) throws IOException {
            String path = exchange.getRequestURI().getPath();
            String asked = new String(exchange.getRequestBody().readAllBytes(), UTF_8);
            int port = exchange.getLocalAddress().getPort();
            Json answer = path.equals("/v1/cluster") ? CLUSTER : answers.object(answer(port, path, asked));
            if (answer.has("status")) {
                Object content = answer.fields().get("body");
                String text = content instanceof String page ? page : new String(Json.write(content), UTF_8);
                byte[] body = text.replace("$ID", id()).getBytes(UTF_8);
                if (answer.has("location")) {
                    exchange.getResponseHeaders().set("location", answer.text("location"));
                }
                int announced = body.length + (answer.has("cut") ? 1 : 0);
                exchange.sendResponseHeaders((int) answer.number("status"), announced);
                exchange.getResponseBody().write(body);
                exchange.getResponseBody().flush();
            }
            if (!answer.has("status") || answer.has("cut")) {
                throw new IOException("makes the server close the connection");
            }
            exchange.close();
        }

        private synchronized String answer(int port, String path, String body) {
            String kind = kind(path, body);
            while (!steps.isEmpty() && steps.peek().contains("any") && !steps.peek().get(0).equals(kind)) {
                steps.remove();
            }
            List<String> step = steps.peek();
            if (step == null || !step.get(0).equals(kind) || (step.contains("elsewhere") && port == lastPort)) {
                faults.add(kind + " in place of " + step);
                return "forbidden";
            }
            lastPort = port;
            return (step.contains("any") ? step : steps.remove()).get(1);
        }

        private String kind(String path, String body) {
            String own = "/v1/transactions/" + id();
            if (!path.equals(own + "/commit")) {
                return path.equals(own + "/abort") ? "abort" : path;
            }
            String before = commits.putIfAbsent(path, body);
            return before == null ? "commit" : before.equals(body) ? "resend" : "another body";
        }
    }
}
