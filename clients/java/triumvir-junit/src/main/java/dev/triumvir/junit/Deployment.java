package dev.triumvir.junit;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.stream.Collectors.joining;

import dev.triumvir.junit.internal.Await;
import dev.triumvir.junit.internal.Child;
import dev.triumvir.junit.internal.Port;
import dev.triumvir.junit.internal.Scratch;
import java.io.IOException;
import java.net.Proxy;
import java.net.URI;
import java.net.URLConnection;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicReference;

/** The processes, ports and files of a running cluster. */
final class Deployment implements AutoCloseable {
    private static final int PROBE_TIMEOUT_MILLIS = 10_000;
    /** The distance of a replica's HTTP port from its gRPC port, as by default. */
    private static final int HTTP_ABOVE = 100;
    /** With an address after it, the system property that tells triumvir-xa not to send TRIUMVIR_TOKEN_FILE there. */
    static final String MARK = "dev.triumvir.junit.replica.";

    private record Ports(int id, Port grpc, Port http, Port metrics) {}

    private final Plan plan;
    private final String binary = Binary.find(System.getenv()).toString();
    private final Scratch scratch = new Scratch("cluster");
    private final List<Port> reserved = new ArrayList<>();
    private final List<Ports> ports = new ArrayList<>();
    private final List<Node> replicas = new ArrayList<>();
    private final Map<String, Node> participants = new HashMap<>();

    private Deployment(Plan plan) {
        this.plan = plan;
    }

    static Deployment start(Plan plan) {
        var deployment = new Deployment(plan);
        try {
            deployment.startAll();
            deployment.awaitReady();
            return deployment;
        } catch (RuntimeException | AssertionError e) {
            deployment.close();
            throw e;
        }
    }

    private void startAll() {
        for (int id = 1; id <= plan.replicas(); id++) {
            List<Port> pair = Port.reservePair(HTTP_ABOVE);
            reserved.addAll(pair);
            ports.add(new Ports(id, pair.get(0), pair.get(1), reserve()));
        }
        addresses().forEach(address -> System.setProperty(MARK + address, "true"));
        String members =
                ports.stream().map(own -> own.id() + "=" + own.grpc().address()).collect(joining(","));
        if (plan.tls()) {
            var init = command("cert", "init", "certs", "--replicas", members, "--clients", "test");
            plan.participants().keySet().forEach(name -> init.addAll(List.of("--participants", name)));
            Child.run(init, scratch.path());
        }
        for (Ports own : ports) {
            var server = command("server", "--replica", Integer.toString(own.id()), "--initial-cluster", members);
            server.addAll(List.of("--http-listen", own.http().address()));
            server.addAll(List.of("--metrics-listen", own.metrics().address()));
            server.addAll(plan.flags());
            replicas.add(node("replica-" + own.id(), server));
        }
        plan.participants().forEach((name, arguments) -> {
            var participant = command("participant");
            participant.addAll(arguments);
            participant.addAll(List.of("--name", name, "--replicas", grpcAddresses()));
            if (plan.outboxes().containsKey(name)) {
                addOutbox(name, plan.outboxes().get(name), participant);
            }
            participants.put(name, node("participant-" + name, participant));
        });
    }

    private void addOutbox(String database, List<String> destinations, List<String> command) {
        if (command.stream().noneMatch(flag -> flag.matches("--journal(=.*)?"))) {
            command.addAll(List.of("--journal", "database"));
        }
        command.addAll(List.of("--outbox", String.join(",", destinations)));
        if (plan.tls()) {
            issue(database + "-outbox=" + database + "+" + String.join("+", destinations));
        }
    }

    private Port reserve() {
        Port port = Port.reserve();
        reserved.add(port);
        return port;
    }

    private List<String> command(String... arguments) {
        var command = new ArrayList<>(List.of(binary));
        command.addAll(List.of(arguments));
        return command;
    }

    private Node node(String name, List<String> command) {
        command.addAll(tlsFlag(name));
        return new Node(name, command, scratch.path());
    }

    private List<String> tlsFlag(String holder) {
        return plan.tls() ? List.of("--tls", certificate(holder).toString()) : List.of();
    }

    private String grpcAddresses() {
        return ports.stream().map(own -> own.grpc().address()).collect(joining(","));
    }

    List<String> addresses() {
        return ports.stream().map(own -> own.http().address()).toList();
    }

    List<Node> replicas() {
        return List.copyOf(replicas);
    }

    Node participant(String name) {
        Node node = participants.get(name);
        if (node == null) {
            throw new IllegalArgumentException("no participant " + name + ": there are " + participants.keySet());
        }
        return node;
    }

    Path certificate(String holder) {
        if (!plan.tls()) {
            throw new IllegalStateException("the cluster has no certificates: call tls() on its builder");
        }
        return scratch.path().resolve("certs").resolve(holder);
    }

    Path issue(String client) {
        Path directory = certificate("client-" + client.split("=", 2)[0]);
        Child.run(command("cert", "issue", "certs", "client", client), scratch.path());
        return directory;
    }

    String run(List<String> arguments) {
        var command = command("--replicas", grpcAddresses());
        command.addAll(tlsFlag("operator-admin"));
        command.addAll(arguments);
        return Child.run(command, scratch.path());
    }

    void awaitReady() {
        List<Node> running = replicas.stream().filter(Node::isRunning).toList();
        for (Node replica : running) {
            replica.child().await(replica + " to be ready", () -> !get(replica, "/readyz")
                    .isEmpty());
            participants.forEach((name, participant) -> {
                if (participant.isRunning()) {
                    String session = "triumvir_participant_session_up{participant=\"" + name + "\"} 1";
                    participant.child().await(participant + " to connect", () -> reports(replica, session));
                }
            });
        }
    }

    Node leader() {
        var found = new AtomicReference<Node>();
        Await.until("a leader", () -> {
            var leaders = new ArrayList<Node>();
            for (Node replica : replicas) {
                if (replica.isRunning()
                        && reports(
                                replica,
                                "triumvir_raft_leader " + portsOf(replica).id())) {
                    leaders.add(replica);
                }
            }
            found.set(leaders.size() == 1 ? leaders.get(0) : null);
            return found.get() != null;
        });
        return found.get();
    }

    private boolean reports(Node replica, String sample) throws IOException {
        return get(replica, "/metrics").lines().anyMatch(sample::equals);
    }

    private Ports portsOf(Node replica) {
        return ports.get(replicas.indexOf(replica));
    }

    /** Throws unless the answer is a success. */
    private String get(Node replica, String path) throws IOException {
        String address = portsOf(replica).metrics().address();
        URLConnection connection =
                URI.create("http://" + address + path).toURL().openConnection(Proxy.NO_PROXY);
        connection.setConnectTimeout(PROBE_TIMEOUT_MILLIS);
        connection.setReadTimeout(PROBE_TIMEOUT_MILLIS);
        try (var body = connection.getInputStream()) {
            return new String(body.readAllBytes(), UTF_8);
        }
    }

    @Override
    public void close() {
        participants.values().forEach(Node::kill);
        replicas.forEach(Node::kill);
        addresses().forEach(address -> System.clearProperty(MARK + address));
        reserved.forEach(Port::close);
        scratch.close();
    }
}
