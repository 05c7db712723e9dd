package dev.triumvir.xa;

import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.function.Supplier;
import javax.sql.XADataSource;

/** Commits and recovers XA transactions, with a Triumvir cluster as their log. */
@SuppressWarnings("DoNotCallSuggester")
public final class Triumvir implements AutoCloseable {
    private Triumvir() {}

    /** Begins the settings. */
    public static Builder builder() {
        return new Builder();
    }

    /** Wraps a data source, and starts its recovery. Give the result to the pool. */
    public XADataSource wrap(String name, XADataSource source) {
        throw new UnsupportedOperationException();
    }

    /** Publishes a message through an adapter if the current transaction commits. */
    public void publish(String participant, String to, Object data) {
        throw new UnsupportedOperationException();
    }

    /** Publishes a message with headers. */
    public void publish(String participant, String to, Object data, Map<String, String> headers) {
        throw new UnsupportedOperationException();
    }

    /** Calls a service with try, confirm and cancel when the current transaction commits. */
    public void call(String participant, Object request) {
        throw new UnsupportedOperationException();
    }

    /** Adds any part of the HTTP API to the current transaction. */
    public void add(String participant, Map<String, ?> part) {
        throw new UnsupportedOperationException();
    }

    /** The id of the current transaction. */
    public String transactionId() {
        throw new UnsupportedOperationException();
    }

    /** Aborts a transaction unless it is committed, and says which it is. */
    public Outcome abort(String transactionId) {
        throw new UnsupportedOperationException();
    }

    /** A snapshot for health checks. It does no I/O. */
    public Status status() {
        return new Status(Optional.empty(), 0, List.of());
    }

    /** Sends the last confirmations, and stops recovery. */
    @Override
    public void close() {}

    /** The settings. */
    @SuppressWarnings("UnusedVariable")
    public static final class Builder {
        private Builder() {}

        /** The HTTP addresses of all replicas, as {@code HOST:PORT}. */
        public Builder replicas(List<String> replicas) {
            return this;
        }

        /** The same, separated by commas. */
        public Builder replicas(String replicas) {
            return this;
        }

        /** The directory with {@code ca.crt}, {@code tls.crt} and {@code tls.key}. */
        public Builder tls(Path directory) {
            return this;
        }

        /** The same in all instances of the application. Required. */
        public Builder applicationName(String name) {
            return this;
        }

        /** Names this instance in the console. Default: host name and process id. */
        public Builder instanceName(String name) {
            return this;
        }

        /** How long a commit waits for the cluster. Default: 10 seconds. */
        public Builder commitTimeout(Duration timeout) {
            return this;
        }

        /** How long recovery leaves a prepared branch to its owner. Default: 3 seconds. */
        public Builder recoveryDelay(Duration delay) {
            return this;
        }

        /** How often each resource is scanned. Default: 1 second. */
        public Builder scanInterval(Duration interval) {
            return this;
        }

        /** How often recovery asks for the commits that a resource has not confirmed. Default: 10 seconds. */
        public Builder owedInterval(Duration interval) {
            return this;
        }

        /** Needed for parts for adapters. */
        public Builder enlister(Enlister enlister) {
            return this;
        }

        /** Receives events for metrics. */
        public Builder listener(Listener listener) {
            return this;
        }

        /** Supplies the W3C {@code traceparent} of the committing thread, or null. */
        public Builder traceparent(Supplier<String> traceparent) {
            return this;
        }

        /** Checks the settings. It does not wait for the cluster. */
        public Triumvir build() {
            return new Triumvir();
        }
    }
}
