package dev.triumvir.xa;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import dev.triumvir.xa.internal.cluster.Json;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.atomic.AtomicInteger;

/**
 * An HTTP proxy before a real replica. It records the requests, and lets a test replace the answers. It answers in
 * chunks.
 */
final class Gateway implements AutoCloseable {
    static final Answer NO_LEADER = problem(503, "same-request");
    static final Answer FORBIDDEN = problem(403, "no");
    static final Answer BAD_GATEWAY = new Answer(502, "<html>Bad Gateway</html>");

    private static final HttpClient CLIENT =
            HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();

    /** {@code call} is the last word of the path. */
    record Request(String method, String call, String path, String body, String traceparent, int port) {}

    /** With the status 0, the connection is closed without an answer. */
    record Answer(int status, String body) {}

    /** Answers a request. */
    interface Policy {
        Answer answer(Request request) throws Exception;
    }

    private final HttpServer server;
    private final ExecutorService threads = Executors.newCachedThreadPool();
    private final Map<String, Policy> policies = new ConcurrentHashMap<>();
    private final Queue<Request> requests = new ConcurrentLinkedQueue<>();
    private volatile String replica;

    Gateway(String replica) throws IOException {
        this.replica = replica;
        System.setProperty("sun.net.httpserver.nodelay", "true");
        server = HttpServer.create(new InetSocketAddress(InetAddress.getByAddress(new byte[] {127, 0, 0, 1}), 0), 0);
        server.setExecutor(threads);
        server.createContext("/", this::handle);
        server.start();
    }

    private static Answer problem(int status, String retry) {
        Map<String, String> problem = Map.of("title", "refused by the test", "applied", "not-applied", "retry", retry);
        return new Answer(status, new String(Json.write(problem), UTF_8));
    }

    String address() {
        return "127.0.0.1:" + server.getAddress().getPort();
    }

    void switchTo(String other) {
        replica = other;
    }

    /** For one call, or with "*" for all others. */
    void on(String call, Policy policy) {
        policies.put(call, policy);
    }

    /** The first commit request reaches the cluster, but its answer is lost. The next ones get this policy. */
    void loseFirstCommitAnswer(Policy then) {
        var count = new AtomicInteger();
        on("commit", request -> {
            if (count.getAndIncrement() > 0) {
                return then.answer(request);
            }
            forward(request);
            return BAD_GATEWAY;
        });
    }

    List<Request> requests(String call) {
        return requests.stream().filter(request -> request.call().equals(call)).toList();
    }

    Answer forward(Request request) throws IOException, InterruptedException {
        return send(replica, request.method(), request.path(), request.body());
    }

    /** A GET if the body is empty. */
    static Answer send(String replica, String path, String body) throws IOException, InterruptedException {
        return send(replica, "POST", path, body);
    }

    private static Answer send(String replica, String method, String path, String body)
            throws IOException, InterruptedException {
        HttpRequest.Builder request = HttpRequest.newBuilder(URI.create("http://" + replica + path));
        if (!body.isEmpty()) {
            request.header("content-type", "application/json").method(method, HttpRequest.BodyPublishers.ofString(body));
        }
        HttpResponse<String> response = CLIENT.send(request.build(), HttpResponse.BodyHandlers.ofString());
        return new Answer(response.statusCode(), response.body());
    }

    private void handle(HttpExchange exchange) throws IOException {
        try (exchange) {
            String path = exchange.getRequestURI().getPath();
            var request = new Request(
                    exchange.getRequestMethod(),
                    path.substring(path.lastIndexOf('/') + 1),
                    exchange.getRequestURI().toString(),
                    new String(exchange.getRequestBody().readAllBytes(), UTF_8),
                    exchange.getRequestHeaders().getFirst("traceparent"),
                    exchange.getRemoteAddress().getPort());
            requests.add(request);
            Answer answer;
            try {
                answer = policies.getOrDefault(request.call(), policies.getOrDefault("*", this::forward))
                        .answer(request);
            } catch (Exception e) {
                answer = BAD_GATEWAY;
            }
            if (answer.status() == 0) {
                throw new IOException("makes the server close the connection");
            }
            exchange.sendResponseHeaders(answer.status(), 0);
            exchange.getResponseBody().write(answer.body().getBytes(UTF_8));
        }
    }

    @Override
    public void close() {
        server.stop(0);
        threads.shutdownNow();
    }
}
