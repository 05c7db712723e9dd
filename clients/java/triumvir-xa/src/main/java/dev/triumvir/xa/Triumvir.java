package dev.triumvir.xa;

import dev.triumvir.xa.internal.cluster.Cluster;
import dev.triumvir.xa.internal.cluster.Credentials;
import dev.triumvir.xa.internal.cluster.Ids;
import dev.triumvir.xa.internal.cluster.Messages;
import dev.triumvir.xa.internal.cluster.Parts;
import dev.triumvir.xa.internal.cluster.Replicas;
import dev.triumvir.xa.internal.cluster.Token;
import dev.triumvir.xa.internal.commit.Coordinator;
import dev.triumvir.xa.internal.commit.Front;
import dev.triumvir.xa.internal.commit.Transaction;
import dev.triumvir.xa.internal.jdbc.WrappedDataSource;
import dev.triumvir.xa.internal.support.Log;
import dev.triumvir.xa.internal.support.Settings;
import dev.triumvir.xa.internal.support.TestSteps;
import java.net.InetAddress;
import java.net.UnknownHostException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.function.Supplier;
import javax.sql.XADataSource;

/**
 * Commits and recovers XA transactions, with a Triumvir cluster as their log. An application has one, for all its
 * threads.
 *
 * <p>Narayana remains the JTA transaction manager, without a log and without recovery. The Spring Boot starter sets
 * that up. Without Spring, do this before anything else uses Narayana:
 *
 * <pre>{@code
 * System.setProperty("CoreEnvironmentBean.nodeIdentifier", "triumvir"); // the same in all instances
 * System.setProperty("CoreEnvironmentBean.processImplementationClassName",
 *         "com.arjuna.ats.internal.arjuna.utils.UuidProcessId");
 * System.setProperty("CoordinatorEnvironmentBean.transactionStatusManagerEnable", "false");
 * System.setProperty("ObjectStoreEnvironmentBean.objectStoreType",
 *         "com.arjuna.ats.internal.arjuna.objectstore.VolatileStore");
 * TransactionManager manager = com.arjuna.ats.jta.TransactionManager.transactionManager();
 *
 * Triumvir triumvir = Triumvir.builder()
 *         .replicas("tv1:7501,tv2:7501,tv3:7501")
 *         .applicationName("shop")
 *         .enlister(part -> manager.getTransaction() != null && manager.getTransaction().enlistResource(part))
 *         .build();
 * XAConnection orders = triumvir.wrap("orders", ordersSource).getXAConnection();
 * XAConnection stock = triumvir.wrap("stock", stockSource).getXAConnection();
 *
 * manager.begin();
 * if (!manager.getTransaction().enlistResource(orders.getXAResource())      // a pool does this for you
 *         || !manager.getTransaction().enlistResource(stock.getXAResource())) {
 *     manager.rollback();
 *     throw new IllegalStateException("cannot enlist; Narayana has logged why");
 * }
 * orders.getConnection().createStatement().execute("insert into orders values (1)");
 * stock.getConnection().createStatement().execute("update stock set n = n - 1");
 * triumvir.publish("events", "orders.created", Map.of("order", 1));
 * manager.commit();
 * }</pre>
 *
 * <p>If the commit returns, all of the work is committed. After a {@code RollbackException}, none is. A
 * {@code HeuristicMixedException} means that the outcome is <em>unknown</em>: it is all or none, and recovery finishes
 * it. {@link TriumvirException#find} gives the reason and the id.
 */
public final class Triumvir implements AutoCloseable {
    static {
        Coordinator.of = Triumvir::coordinator;
    }

    private final Coordinator coordinator;
    private final Enlister enlister;

    private Triumvir(Coordinator coordinator, Enlister enlister) {
        this.coordinator = coordinator;
        this.enlister = enlister;
    }

    /** Begins the settings. */
    public static Builder builder() {
        return new Builder();
    }

    /**
     * Wraps a data source, and starts its recovery. Give the result to the pool. For JMS, see {@link TriumvirJms}.
     *
     * <p>Recovery connects without arguments, so set user and password in the data source. After a timeout or a
     * failure, the physical connection is closed: the pool must listen for connection events, or ask {@code isClosed}
     * before it lends one.
     *
     * @param name 1 to 32 letters, digits, {@code _}, {@code .} and {@code -}, the same in all instances. Recovery
     *     finds branches by it, so change it only when none is prepared
     * @throws IllegalArgumentException if the name is wrong or taken
     */
    public XADataSource wrap(String name, XADataSource source) {
        if (Objects.requireNonNull(source, "source") instanceof WrappedDataSource) {
            throw new IllegalArgumentException(source + " is wrapped already");
        }
        return WrappedDataSource.register(coordinator, name, source);
    }

    /**
     * Takes a wrapped data source or connection factory out. From now on, new branches there are refused. It waits for
     * the transactions that use the resource, finishes what is prepared there, and confirms what it owes. Then it stops
     * its recovery, and closes its JDBC connections. Each of the two waits lasts at most for the commit timeout.
     *
     * <p>Close the pool afterwards. The name can then be wrapped again.
     *
     * @return false if something is left for other instances or for adapters. The log says what. True if no resource has
     *     this name
     */
    public boolean remove(String name) {
        return coordinator.unregister(name);
    }

    /**
     * Publishes a message through the adapter of a broker, if and only if the current transaction commits.
     *
     * @param to the topic, subject, queue or exchange
     * @param data text and {@code byte[]} are published as they are, and the other values of {@link #add} as JSON
     */
    public void publish(String participant, String to, Object data) {
        publish(participant, to, data, Map.of());
    }

    /** Publishes a message with headers. For a key or a partition, use {@link #add}. */
    public void publish(String participant, String to, Object data, Map<String, String> headers) {
        add(participant, Map.of("publish", List.of(Messages.of(to, data, headers))));
    }

    /**
     * Lets a service try this request when the current transaction commits. If it refuses, everything rolls back.
     *
     * @param request a value as for {@link #add}. A transaction has one request for each service
     */
    public void call(String participant, Object request) {
        add(participant, Collections.singletonMap("request", request));
    }

    /**
     * Adds a part to the current transaction, with the fields of the HTTP API. A second {@code publish}, {@code sql} or
     * {@code operations} for a participant is appended to the first.
     *
     * @param part its values are maps, collections, text, finite numbers, booleans, null, enums, UUIDs and the dates
     *     and times of {@code java.time}. They are copied
     * @throws IllegalArgumentException if the name is wrong, or a value has no exact form in JSON
     * @throws IllegalStateException if the thread has no active transaction
     */
    public void add(String participant, Map<String, ?> part) {
        Map<String, Object> checked = Parts.checked(participant, part);
        current().add(participant, checked);
    }

    /**
     * The id of the current transaction. Store it to ask {@link #abort} after a crash. The cluster then decides the
     * transaction, even if that has only one resource.
     *
     * @throws IllegalStateException if the thread has no active transaction
     */
    public String transactionId() {
        return current().revealId();
    }

    /**
     * Aborts a transaction unless it is committed, and says which of the two it is. That settles an unknown outcome.
     *
     * @return {@link Outcome#UNKNOWN} if the cluster does not answer in time, or the outcome has expired. The log says
     *     which
     * @throws IllegalArgumentException if the text is no id
     */
    public Outcome abort(String transactionId) {
        String id = Ids.checked(transactionId);
        Cluster.Decision decision = coordinator.cluster.abort(id, "");
        if (decision.outcome() == Outcome.UNKNOWN) {
            Log.warn("the outcome of " + id + " is unknown: " + decision.message());
        }
        return decision.outcome();
    }

    /**
     * Runs the work once, and keeps its retries from meeting the same deadlock across databases again. If work with this
     * name has lately waited in vain for a lock or a connection, it first waits for a turn, at most for a minute. The
     * Spring Boot starter and the workers of sagas do this for you.
     *
     * @param name the same for all calls that run the same code
     * @param work begins and ends one JTA transaction
     * @throws Exception what the work throws. If it has waited in vain, and none of its transactions has begun to
     *     commit, {@link TriumvirException#find} finds a transient error in it
     */
    public <T> T withTurns(String name, Callable<T> work) throws Exception {
        Objects.requireNonNull(name, "name");
        return coordinator.turns.beginCall(() -> name).run(work);
    }

    /**
     * Begins to declare a kind of saga.
     *
     * @param kind 1 to 64 letters, digits, {@code _}, {@code .} and {@code -}, like the name of a step
     */
    public SagaBuilder saga(String kind) {
        return new SagaBuilder(this, kind);
    }

    /** A snapshot for health checks. It does no I/O. */
    public Status status() {
        return coordinator.status();
    }

    /**
     * The first half of {@link #close}. Call it before the pools close. It closes the {@link SagaWorkers} that still
     * run. From then on, a transaction that would have to prepare rolls back with a transient error.
     *
     * <p>It waits for the commits that are under way, and then finishes the branches that this instance has left
     * prepared. Each of the two takes at most the commit timeout. The log names what is left.
     */
    public void drain() {
        coordinator.drain();
    }

    /** Drains, sends the last confirmations within the commit timeout, and stops recovery. Close the pools first. */
    @Override
    public void close() {
        coordinator.close();
    }

    Coordinator coordinator() {
        return coordinator;
    }

    void checkEnlister() {
        if (enlister == null) {
            throw new IllegalStateException("this call needs the setting enlister");
        }
    }

    Transaction current() {
        return findCurrent()
                .orElseThrow(() ->
                        new IllegalStateException("this call needs an active transaction, and the thread has none"));
    }

    boolean isCurrent(String id) {
        return enlister != null && findCurrent().filter(one -> one.hasId(id)).isPresent();
    }

    /** Empty only if the thread has no transaction. It throws for one that cannot commit any more. */
    Optional<Transaction> findCurrent() {
        checkEnlister();
        if (coordinator.outerTransaction().filter(outer -> outer.isCurrent.getAsBoolean()).isPresent()) {
            return Optional.empty();
        }
        var probe = new Front.Probe(coordinator);
        try {
            if (enlister.enlist(probe) && probe.transaction() != null) {
                return Optional.of(probe.transaction());
            }
        } catch (Exception e) {
            throw new IllegalStateException("cannot join the transaction: " + Log.describe(e), e);
        }
        if (probe.wasStarted()) {
            throw new IllegalStateException("cannot join the transaction; its manager has logged why");
        }
        return Optional.empty();
    }

    /** The settings. Replicas and the application's name are required. */
    public static final class Builder {
        private static final Duration DURATION_MAX = Duration.ofDays(1);

        private List<String> replicas = List.of();
        private Path tls;
        private Path tokenFile;
        private String applicationName;
        private String instanceName;
        private Duration commitTimeout = Duration.ofSeconds(10);
        private Duration recoveryDelay = Duration.ofSeconds(3);
        private Duration scanInterval = Duration.ofSeconds(1);
        private Duration owedInterval = Duration.ofSeconds(10);
        private Enlister enlister;
        private Listener listener = new Listener() {};
        private Supplier<String> traceparent = () -> null;
        private AttemptTracer attemptTracer = (name, parent) -> () -> {};

        private Builder() {}

        /**
         * The HTTP addresses of all replicas, as {@code HOST:PORT}. If they are those in {@code TRIUMVIR_REPLICAS}, and
         * turn out to be the gRPC ports, the ports 100 above are used.
         */
        public Builder replicas(List<String> replicas) {
            this.replicas = List.copyOf(replicas);
            return this;
        }

        /** The same, separated by commas. */
        public Builder replicas(String replicas) {
            return replicas(List.of(replicas.split(",", -1)));
        }

        /**
         * Turns on TLS, unless the directory is null. It has {@code ca.crt}, and either {@code tls.crt} and {@code
         * tls.key}, as {@code triumvir cert} writes them, or a file named {@code token}. Requests use renewed files
         * after a second.
         */
        public Builder tls(Path directory) {
            tls = directory;
            return this;
        }

        /**
         * A file with a token, which is sent in place of a certificate, always over TLS. Of {@link #tls}, only {@code
         * ca.crt} is used then, and without it the JVM's CAs. Default, also for null: {@code TRIUMVIR_TOKEN_FILE}.
         */
        public Builder tokenFile(Path file) {
            tokenFile = file;
            return this;
        }

        /** The same in all instances of the application. It is part of the names of its resources in the cluster. */
        public Builder applicationName(String name) {
            applicationName = name;
            return this;
        }

        /** Names this instance in the console, also as the worker of an attempt. Default: host name and process id. */
        public Builder instanceName(String name) {
            instanceName = name;
            return this;
        }

        /** How long a commit, or another call, waits for the cluster. Default: 10 seconds. */
        public Builder commitTimeout(Duration timeout) {
            commitTimeout = checked("commitTimeout", timeout);
            return this;
        }

        /** How long recovery leaves a prepared branch to its owner. Default: 3 seconds. */
        public Builder recoveryDelay(Duration delay) {
            recoveryDelay = checked("recoveryDelay", delay);
            return this;
        }

        /** How often each resource is scanned. Default: 1 second. */
        public Builder scanInterval(Duration interval) {
            scanInterval = checked("scanInterval", interval);
            return this;
        }

        /** How often recovery asks for the commits that a resource has not confirmed. Default: 10 seconds. */
        public Builder owedInterval(Duration interval) {
            owedInterval = checked("owedInterval", interval);
            return this;
        }

        /** Needed for parts for adapters, for sagas, and for {@link Triumvir#transactionId}. */
        public Builder enlister(Enlister enlister) {
            this.enlister = Objects.requireNonNull(enlister, "enlister");
            return this;
        }

        /** Receives events for metrics. */
        public Builder listener(Listener listener) {
            this.listener = Objects.requireNonNull(listener, "listener");
            return this;
        }

        /**
         * Supplies the W3C {@code traceparent} of the calling thread, or null. A commit appears below that span, and a
         * saga that the thread starts hands it to its attempts.
         */
        public Builder traceparent(Supplier<String> traceparent) {
            this.traceparent = Objects.requireNonNull(traceparent, "traceparent");
            return this;
        }

        /** Runs the attempts of each saga in the trace context of its start. */
        public Builder attemptTracer(AttemptTracer tracer) {
            attemptTracer = Objects.requireNonNull(tracer, "tracer");
            return this;
        }

        /**
         * Checks the settings, and connects in the background.
         *
         * @throws IllegalArgumentException if a setting is missing or wrong
         */
        public Triumvir build() {
            if (applicationName == null || applicationName.isBlank()) {
                throw new IllegalArgumentException("applicationName: set it, to the same name in all instances");
            }
            Path token = Token.file(tokenFile, System.getenv("TRIUMVIR_TOKEN_FILE"), replicas);
            var addresses = new Replicas(replicas, new Credentials(tls, token), System.getenv("TRIUMVIR_REPLICAS"));
            String instance = instanceName == null || instanceName.isBlank() ? defaultInstanceName() : instanceName;
            var settings = new Settings(
                    applicationName,
                    Log.clean(instance),
                    commitTimeout,
                    recoveryDelay,
                    scanInterval,
                    owedInterval,
                    listener,
                    traceparent,
                    attemptTracer);
            return new Triumvir(new Coordinator(settings, addresses, new TestSteps(replicas)), enlister);
        }

        private static Duration checked(String setting, Duration value) {
            if (value == null || value.compareTo(Duration.ofMillis(1)) < 0 || value.compareTo(DURATION_MAX) > 0) {
                throw new IllegalArgumentException(setting + ": " + value + " is not between a millisecond and a day");
            }
            return value;
        }

        private static String defaultInstanceName() {
            String host = System.getenv("HOSTNAME");
            try {
                host = host == null ? InetAddress.getLocalHost().getHostName() : host;
            } catch (UnknownHostException e) {
                host = "unknown-host";
            }
            return host + ":" + ProcessHandle.current().pid();
        }
    }
}
