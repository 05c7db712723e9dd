package dev.triumvir.junit;

import java.nio.file.Path;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.extension.AfterAllCallback;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;

/**
 * A Triumvir cluster for tests, on free ports of 127.0.0.1 and with its data in a temporary directory.
 *
 * <pre>{@code
 * @RegisterExtension
 * static final LocalCluster cluster = LocalCluster.builder().build();
 *
 * @DynamicPropertySource
 * static void properties(DynamicPropertyRegistry properties) {
 *     properties.add("triumvir.replicas", cluster::replicas);
 * }
 * }</pre>
 *
 * <p>In a static field, the cluster serves all tests of the class. In an instance field, each test gets a new one. To
 * share it among classes, call {@link #start()} yourself. Its processes and files never outlive the JVM.
 *
 * <p>The binary is the one that the variable {@code TRIUMVIR_BIN} names, or else {@code triumvir} in {@code PATH}.
 * Its clients in this JVM ignore the variable {@code TRIUMVIR_TOKEN_FILE}, which is meant for another cluster.
 */
public final class LocalCluster
        implements BeforeAllCallback, BeforeEachCallback, AfterEachCallback, AfterAllCallback, AutoCloseable {
    private final Lifetime<Deployment> lifetime;

    private LocalCluster(Plan plan) {
        lifetime = new Lifetime<>(() -> Deployment.start(plan), Deployment::close);
    }

    /** Returns a builder for one replica, without TLS and without participants. */
    public static Builder builder() {
        return new Builder();
    }

    /** Starts the cluster unless it runs, waits until it is ready, and returns it. */
    public LocalCluster start() {
        lifetime.enter(null);
        return this;
    }

    /** Kills all processes, and deletes their data. */
    @Override
    public void close() {
        lifetime.close();
    }

    /** Returns the value for {@code triumvir.replicas}: the HTTP addresses, separated by commas. */
    public String replicas() {
        return String.join(",", addresses());
    }

    /** Returns the HTTP address of each replica as {@code HOST:PORT}, in the order of their ids. */
    public List<String> addresses() {
        return lifetime.running().addresses();
    }

    /** Returns the value for {@code triumvir.tls}: the directory with the certificate of the client {@code test}. */
    public Path tls() {
        return lifetime.running().certificate("client-test");
    }

    /**
     * Issues a certificate for another client, and returns its directory.
     *
     * @param client {@code NAME}, or {@code NAME=A+B} for a client that may use only these participants and resources
     */
    public Path issue(String client) {
        return lifetime.running().issue(client);
    }

    /** Returns the replica with this id. The first is 1. */
    public Node replica(int id) {
        List<Node> replicas = allReplicas();
        if (id < 1 || id > replicas.size()) {
            throw new IllegalArgumentException("no replica " + id + ": the ids are 1 to " + replicas.size());
        }
        return replicas.get(id - 1);
    }

    /** Returns all replicas, in the order of their ids. */
    public List<Node> allReplicas() {
        return lifetime.running().replicas();
    }

    /** Waits until one of the running replicas leads, and returns it. */
    public Node leader() {
        return lifetime.running().leader();
    }

    /** Returns the process of a participant that was added with {@link Builder#participant}. */
    public Node participant(String name) {
        return lifetime.running().participant(name);
    }

    /** Waits until all running replicas are ready, and all running participants are connected to them. */
    public void awaitReady() {
        lifetime.running().awaitReady();
    }

    /**
     * Runs a command of the binary as an operator, such as {@code run("kv", "get", "--at", "stock", "book")}.
     *
     * @return its standard output and standard error
     * @throws IllegalStateException if its exit status is not 0
     */
    public String run(String... arguments) {
        return lifetime.running().run(List.of(arguments));
    }

    @Override
    public void beforeAll(ExtensionContext context) {
        lifetime.enter(context.getUniqueId());
    }

    @Override
    public void beforeEach(ExtensionContext context) {
        lifetime.enter(context.getUniqueId());
    }

    @Override
    public void afterEach(ExtensionContext context) {
        lifetime.leave(context.getUniqueId());
    }

    @Override
    public void afterAll(ExtensionContext context) {
        lifetime.leave(context.getUniqueId());
    }

    /** Describes a cluster. */
    public static final class Builder {
        private int replicas = 1;
        private boolean tls;
        private final List<String> flags = new ArrayList<>();
        private final Map<String, List<String>> participants = new LinkedHashMap<>();
        private final Map<String, List<String>> outboxes = new LinkedHashMap<>();

        private Builder() {}

        /** Sets the number of replicas. Three survive the loss of one. */
        public Builder replicas(int count) {
            if (count < 1) {
                throw new IllegalArgumentException("a cluster needs at least one replica, not " + count);
            }
            replicas = count;
            return this;
        }

        /** Requires mTLS, with a CA of the cluster's own. See {@link LocalCluster#tls()}. */
        public Builder tls() {
            tls = true;
            return this;
        }

        /** Adds flags of {@code triumvir server}, such as {@code flags("--retention", "10s")}. */
        public Builder flags(String... more) {
            flags.addAll(List.of(more));
            return this;
        }

        /**
         * Adds a participant, such as {@code participant("stock", "kv")}.
         *
         * @param name its name in transactions
         * @param kind the subcommand of {@code triumvir participant}
         * @param flags more flags of that subcommand
         */
        public Builder participant(String name, String kind, String... flags) {
            var arguments = new ArrayList<>(List.of(kind));
            arguments.addAll(List.of(flags));
            if (participants.putIfAbsent(name, List.copyOf(arguments)) != null) {
                throw new IllegalArgumentException("two participants are named " + name);
            }
            return this;
        }

        /**
         * Relays the table {@code triumvir_outbox} of a database, such as {@code outbox("orders", "saga.order")}.
         *
         * @param database a participant that was added before. It keeps its journal in its database.
         * @param destinations the participants of brokers, and {@code saga.KIND}
         */
        public Builder outbox(String database, String... destinations) {
            if (!participants.containsKey(database)) {
                throw new IllegalArgumentException("no participant " + database + ": add it before its outbox");
            }
            if (destinations.length == 0) {
                throw new IllegalArgumentException("the outbox of " + database + " needs a destination");
            }
            outboxes.put(database, List.of(destinations));
            return this;
        }

        /** Returns a cluster that is not started yet. */
        public LocalCluster build() {
            return new LocalCluster(
                    new Plan(replicas, tls, List.copyOf(flags), Map.copyOf(participants), Map.copyOf(outboxes)));
        }
    }
}
