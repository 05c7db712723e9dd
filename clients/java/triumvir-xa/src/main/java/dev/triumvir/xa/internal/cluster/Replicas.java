package dev.triumvir.xa.internal.cluster;

import dev.triumvir.xa.internal.support.Log;
import java.io.IOException;
import java.util.Deque;
import java.util.List;
import java.util.concurrent.ConcurrentLinkedDeque;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicReference;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/** The replicas, their idle connections, and which one to ask next. */
public final class Replicas {
    private static final Pattern ADDRESS =
            Pattern.compile("(https?://)?(?:([\\w.-]+)|\\[([\\da-fA-F:.]+)]):(\\d{1,5})/?");
    /** For so long, the search for the leader avoids a replica that has not answered. */
    private static final long AVOIDED_NANOS = TimeUnit.SECONDS.toNanos(30);
    /** A request on a closed connection leaves its outcome in doubt. So one that was idle for so long is checked. */
    private static final long CHECKED_AFTER_MILLIS = 500;
    /** A replica closes a connection after 90 seconds. */
    private static final long IDLE_MILLIS_MAX = 60_000;
    /** By default, the HTTP port of a replica is this far above its gRPC port. */
    private static final int HTTP_ABOVE = 100;

    private static final int PORT_MAX = 0xffff;

    private final List<Replica> given;
    /** The other reading of the addresses. Empty unless the command line has them, too, which needs the gRPC ports. */
    private final List<Replica> above;

    private final Credentials credentials;
    private final AtomicReference<Replica> current;
    /** Those that are asked. Until the first answer, these may be both readings. */
    private volatile List<Replica> asked;

    private volatile boolean hasAnswered;
    private volatile boolean isClosed;

    /** {@code shared} is the value of {@code TRIUMVIR_REPLICAS}, or null. */
    public Replicas(List<String> addresses, Credentials credentials, String shared) {
        if (addresses.isEmpty()) {
            throw new IllegalArgumentException("replicas: name the HTTP addresses of all replicas, such as tv1:7501");
        }
        this.credentials = credentials;
        given = addresses.stream().map(this::parse).toList();
        boolean isShared = String.join(",", addresses)
                .replaceAll("\\s", "")
                .equals(String.valueOf(shared).replaceAll("\\s", ""));
        above = given.stream()
                .filter(one -> isShared && one.port + HTTP_ABOVE <= PORT_MAX)
                .map(one -> new Replica(one.host, one.port + HTTP_ABOVE))
                .toList();
        asked = given;
        current = new AtomicReference<>(given.get(0));
    }

    private Replicas(Replicas other) {
        credentials = other.credentials;
        given = other.given.stream().map(one -> new Replica(one.host, one.port)).toList();
        above = other.above.stream().map(one -> new Replica(one.host, one.port)).toList();
        asked = given;
        current = new AtomicReference<>(given.get(0));
    }

    /** The same addresses, with connections and a choice of their own. */
    Replicas copy() {
        return new Replicas(this);
    }

    private Replica parse(String address) {
        Matcher parts = ADDRESS.matcher(address.strip());
        int port = parts.matches() ? Integer.parseInt(parts.group(4)) : 0;
        if (port < 1 || port > PORT_MAX) {
            String shown = Log.clean(address.substring(address.lastIndexOf('@') + 1));
            throw new IllegalArgumentException(
                    "replicas: '" + shown + "': an address is only HOST:PORT, such as 127.0.0.1:7501");
        }
        if (!credentials.hasTls() && "https://".equals(parts.group(1))) {
            throw new IllegalArgumentException("replicas: " + address + " needs the setting tls");
        }
        if (credentials.hasToken() && "http://".equals(parts.group(1))) {
            throw new IllegalArgumentException(
                    "replicas: " + address + ": a token is never sent in clear text, so leave out http://");
        }
        return new Replica(parts.group(2) == null ? parts.group(3) : parts.group(2), port);
    }

    Credentials credentials() {
        return credentials;
    }

    public int count() {
        return asked.size();
    }

    public Replica current() {
        return current.get();
    }

    /** The first answer tells which reading of the addresses is right. */
    void answered(Replica replica) {
        if (!hasAnswered) {
            settle(replica);
        }
    }

    private synchronized void settle(Replica first) {
        if (hasAnswered) {
            return;
        }
        boolean isAbove = above.contains(first);
        if (isAbove) {
            Log.info("TRIUMVIR_REPLICAS has the gRPC ports, so this instance uses " + above);
        }
        asked = isAbove ? above : given;
        current.set(first);
        hasAnswered = true;
    }

    /** Something has accepted a connection, and has not answered as a replica. It may be a gRPC port. */
    synchronized void doubtPorts() {
        if (!hasAnswered) {
            asked = Stream.concat(given.stream(), above.stream()).toList();
        }
    }

    /** Whether nothing says yet that there is a replica at this address. */
    boolean isGuess(Replica replica) {
        return !hasAnswered && above.contains(replica);
    }

    /** What to add to the error that no replica answers. As long as none has, the ports may be wrong. */
    String hint() {
        return hasAnswered
                ? ""
                : ". None has answered yet. The addresses" + (above.isEmpty() ? "" : " in TRIUMVIR_REPLICAS")
                        + " must be the HTTP ports, by default " + HTTP_ABOVE + " above the gRPC ports";
    }

    /** The next request goes to the replica after this one. Another thread may have moved on already. */
    void leave(Replica replica) {
        List<Replica> all = asked;
        current.compareAndSet(replica, all.get((all.indexOf(replica) + 1) % all.size()));
    }

    /** After the answer of a follower, the next request tries another replica: the leader need not forward it. */
    void seekLeader(Replica follower) {
        List<Replica> all = asked;
        int index = all.indexOf(follower);
        for (int step = 1; step < all.size(); step++) {
            Replica next = all.get((index + step) % all.size());
            if (System.nanoTime() - next.avoidedUntil >= 0) {
                current.compareAndSet(follower, next);
                return;
            }
        }
    }

    /** Closes the idle connections. Requests that are under way can go on. */
    public void close() {
        isClosed = true;
        given.forEach(Replica::closeIdle);
        above.forEach(Replica::closeIdle);
    }

    /** One replica. */
    final class Replica {
        private final String host;
        private final int port;
        /** The one that was used last is first. */
        private final Deque<HttpConnection> idle = new ConcurrentLinkedDeque<>();

        private volatile long avoidedUntil = System.nanoTime();

        private Replica(String host, int port) {
            this.host = host;
            this.port = port;
        }

        /** If this fails, nothing was sent. Connections that were made with other certificates are closed. */
        HttpConnection borrow(Tls tls, int timeoutMillis) throws IOException {
            for (HttpConnection one = idle.pollFirst(); one != null; one = idle.pollFirst()) {
                long millis = one.idleMillis();
                if (one.uses(tls) && (millis < CHECKED_AFTER_MILLIS || (millis < IDLE_MILLIS_MAX && !one.isStale()))) {
                    return one;
                }
                one.close();
            }
            return new HttpConnection(host, port, tls, timeoutMillis);
        }

        void giveBack(HttpConnection connection) {
            if (!connection.isReusable()) {
                connection.close();
                return;
            }
            idle.addFirst(connection);
            HttpConnection oldest = idle.peekLast();
            if (oldest != null && oldest.idleMillis() > IDLE_MILLIS_MAX && idle.removeLastOccurrence(oldest)) {
                oldest.close();
            }
            if (isClosed) {
                closeIdle();
            }
        }

        /** It has not answered, so its other connections are probably dead, too. */
        void wasSilent() {
            avoidedUntil = System.nanoTime() + AVOIDED_NANOS;
            closeIdle();
        }

        private void closeIdle() {
            for (HttpConnection one = idle.pollFirst(); one != null; one = idle.pollFirst()) {
                one.close();
            }
        }

        @Override
        public String toString() {
            return host + ":" + port;
        }
    }
}
