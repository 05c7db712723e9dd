package dev.triumvir.junit;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.triumvir.junit.internal.Child;
import dev.triumvir.junit.internal.Scratch;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.HttpURLConnection;
import java.net.Proxy;
import java.net.URI;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Deque;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.ConcurrentLinkedDeque;
import java.util.concurrent.locks.LockSupport;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import org.junit.jupiter.api.extension.AfterAllCallback;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;

/**
 * The real engine for tests: one process, in memory, with a clock that the test can move.
 *
 * <pre>{@code
 * @RegisterExtension
 * static final TestServer server = TestServer.builder().build();
 * }</pre>
 *
 * <p>In a static field, it serves all tests of the class. In an instance field, each test gets a new one. It finds the
 * binary as {@link LocalCluster} does, and never outlives the JVM.
 */
public final class TestServer
        implements BeforeAllCallback, BeforeEachCallback, AfterEachCallback, AfterAllCallback, AutoCloseable {
    /** With an address after it, the system property that makes the starter use savepoints. */
    private static final String SAVEPOINTS = "dev.triumvir.junit.savepoints.";
    /** With an address and a slash after it, it makes workers count the commits of steps in the properties below it. */
    private static final String STEPS = "dev.triumvir.junit.steps.";

    private static final Duration POLL = Duration.ofMillis(5);
    private static final Pattern READY = Pattern.compile("\"http\":\"([^\"]+)\"");
    private static final Pattern NOW = Pattern.compile("\"now_millis\":\\s*(\\d+)");

    private record Running(Scratch scratch, Child child, String address) {}

    private final Lifetime<Running> lifetime;
    private final Duration patience;
    private final Deque<AutoCloseable> ofTest = new ConcurrentLinkedDeque<>();

    private TestServer(List<String> flags, boolean savepoints, Duration patience) {
        this.patience = patience;
        lifetime = new Lifetime<>(() -> launch(flags, savepoints), TestServer::stop);
    }

    /** Returns a builder for a server without participants. Databases and brokers with XA need none. */
    public static Builder builder() {
        return new Builder();
    }

    /** Starts the server unless it runs, waits until it is ready, and returns it. */
    public TestServer start() {
        lifetime.enter(null);
        return this;
    }

    /** Stops the server. */
    @Override
    public void close() {
        lifetime.close();
    }

    /** Returns the value for {@code triumvir.replicas}. */
    public String replicas() {
        return lifetime.running().address();
    }

    /** Closes workers or a client when the current test ends, before the server stops. Returns its argument. */
    public <T extends AutoCloseable> T closeAfterTest(T workers) {
        ofTest.push(workers);
        return workers;
    }

    /** Waits until no step is due or running. It is {@link #advance} by no time. */
    public Instant settle(String... kinds) {
        return advance(Duration.ZERO, kinds);
    }

    /**
     * Moves the clock of the sagas from timer to timer, lets the workers finish at each, and returns the new time.
     *
     * @param kinds the kinds of sagas whose steps it waits for. Without any, it waits for all
     * @throws IllegalStateException if the workers make no progress for the {@linkplain Builder#patience patience}
     */
    public Instant advance(Duration time, String... kinds) {
        // A step's synchronizations run after its commit, and can start or signal sagas.
        for (Duration left = time; ; left = Duration.ZERO) {
            long ended = commits("ended", kinds);
            Instant now = moveClock(left, kinds);
            long begun = commits("begun", kinds);
            if (begun == ended) {
                return now;
            }
            long deadline = System.nanoTime() + patience.toNanos();
            while (commits("ended", kinds) < begun) {
                if (System.nanoTime() - deadline >= 0) {
                    throw new IllegalStateException("the commit of a step, or code that runs after it, does not end");
                }
                LockSupport.parkNanos(POLL.toNanos());
            }
        }
    }

    private long commits(String event, String... kinds) {
        String prefix = STEPS + replicas() + "/" + event + "/";
        Stream<String> names = kinds.length == 0 ? properties(prefix) : Stream.of(kinds).map(prefix::concat);
        return names.mapToLong(name -> Long.getLong(name, 0)).sum();
    }

    private static Stream<String> properties(String prefix) {
        return System.getProperties().stringPropertyNames().stream().filter(name -> name.startsWith(prefix));
    }

    private Instant moveClock(Duration time, String... kinds) {
        String only = kinds.length == 0 ? "" : ", \"kinds\": [\"" + String.join("\", \"", kinds) + "\"]";
        String answer = post("{\"advance_millis\": %s, \"wait_millis\": %s%s}"
                .formatted(time.toMillis(), patience.toMillis(), only));
        return Instant.ofEpochMilli(Long.parseLong(find(NOW, answer)
                .orElseThrow(() -> new IllegalStateException("cannot advance the clock: " + answer))));
    }

    private String post(String text) {
        byte[] body = text.getBytes(UTF_8);
        try {
            URI clock = URI.create("http://" + replicas() + "/v1/clock");
            var connection = (HttpURLConnection) clock.toURL().openConnection(Proxy.NO_PROXY);
            connection.setRequestProperty("Content-Type", "application/json");
            connection.setDoOutput(true);
            // The request is not idempotent, and the JDK never resends one that it has streamed.
            connection.setFixedLengthStreamingMode(body.length);
            connection.getOutputStream().write(body);
            boolean isSuccess = connection.getResponseCode() == 200;
            try (var answer = isSuccess ? connection.getInputStream() : connection.getErrorStream()) {
                return new String(answer.readAllBytes(), UTF_8);
            }
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    private static Optional<String> find(Pattern field, String text) {
        return field.matcher(text).results().map(found -> found.group(1)).findFirst();
    }

    private static Running launch(List<String> flags, boolean savepoints) {
        var command = new ArrayList<>(List.of(Binary.find(System.getenv()).toString(), "test-server"));
        command.addAll(flags);
        var scratch = new Scratch("test-server");
        Child child = Child.startUnguarded(command, scratch.path().resolve("test-server.log"));
        try {
            child.await("the test server", () -> find(READY, child.log()).isPresent());
        } catch (AssertionError e) {
            child.kill();
            scratch.close();
            throw e;
        }
        String address = find(READY, child.log()).orElseThrow();
        System.setProperty(Deployment.MARK + address, "true");
        System.setProperty(SAVEPOINTS + address, Boolean.toString(savepoints));
        System.setProperty(STEPS + address + "/", "true");
        return new Running(scratch, child, address);
    }

    private static void stop(Running server) {
        System.clearProperty(Deployment.MARK + server.address());
        System.clearProperty(SAVEPOINTS + server.address());
        properties(STEPS + server.address() + "/").forEach(System::clearProperty);
        server.child().stop("TERM");
        server.scratch().close();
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
    public void afterEach(ExtensionContext context) throws Exception {
        try {
            while (!ofTest.isEmpty()) {
                ofTest.pop().close();
            }
        } finally {
            lifetime.leave(context.getUniqueId());
        }
    }

    @Override
    public void afterAll(ExtensionContext context) {
        lifetime.leave(context.getUniqueId());
    }

    /** Describes a server. */
    public static final class Builder {
        private final List<String> flags = new ArrayList<>();
        private boolean savepoints;
        private Duration patience = Duration.ofSeconds(30);

        private Builder() {}

        /** Adds a participant, as {@code triumvir test-server --participant NAME=WHAT} does. */
        public Builder participant(String name, String what) {
            flags.addAll(List.of("--participant", name + "=" + what));
            return this;
        }

        /** Relays the outbox of a participant to the participants of brokers, and to {@code saga.KIND}. */
        public Builder outbox(String database, String... destinations) {
            flags.addAll(List.of("--outbox", database + "=" + String.join(",", destinations)));
            return this;
        }

        /**
         * For Spring's {@code @Transactional} tests. The application's transactions and steps commit in this server,
         * but are only savepoints in their databases, which the end of each test rolls back.
         */
        public Builder savepoints() {
            savepoints = true;
            return this;
        }

        /** How long {@link TestServer#advance} waits without progress, 10 minutes at most. Default: 30 seconds. */
        public Builder patience(Duration patience) {
            this.patience = patience;
            return this;
        }

        /** Returns a server that is not started yet. */
        public TestServer build() {
            return new TestServer(List.copyOf(flags), savepoints, patience);
        }
    }
}
