package dev.triumvir.xa.internal.cluster;

import dev.triumvir.xa.internal.support.Log;
import java.io.IOException;
import java.util.Deque;
import java.util.List;
import java.util.concurrent.ConcurrentLinkedDeque;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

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

    private final List<Replica> all;
    private final Tls tls;
    private final AtomicInteger current = new AtomicInteger();
    private volatile boolean hasAnswered;
    private volatile boolean isClosed;

    /** Without mTLS, {@code tls} is null. */
    public Replicas(List<String> addresses, Tls tls) {
        if (addresses.isEmpty()) {
            throw new IllegalArgumentException("replicas: name the HTTP addresses of all replicas, such as tv1:7501");
        }
        this.tls = tls;
        all = addresses.stream().map(this::parse).toList();
    }

    private Replica parse(String address) {
        Matcher parts = ADDRESS.matcher(address.strip());
        int port = parts.matches() ? Integer.parseInt(parts.group(4)) : 0;
        if (port < 1 || port > 0xffff) {
            String shown = Log.clean(address.substring(address.lastIndexOf('@') + 1));
            throw new IllegalArgumentException(
                    "replicas: '" + shown + "': an address is only HOST:PORT, such as 127.0.0.1:7501");
        }
        if (tls == null && "https://".equals(parts.group(1))) {
            throw new IllegalArgumentException("replicas: " + address + " needs the setting tls");
        }
        return new Replica(parts.group(2) == null ? parts.group(3) : parts.group(2), port);
    }

    public int count() {
        return all.size();
    }

    public Replica current() {
        return all.get(current.get());
    }

    void answered() {
        hasAnswered = true;
    }

    /** What to add to the error that this replica is silent. As long as none has answered, the ports may be wrong. */
    String hint(Replica silent) {
        if (hasAnswered) {
            return "";
        }
        boolean isShared = System.getenv().getOrDefault("TRIUMVIR_REPLICAS", "").contains(silent.toString());
        return ". None has answered yet. The addresses must be the HTTP ports, by default 100 above the gRPC ports"
                + (isShared ? ". This one is in TRIUMVIR_REPLICAS, where the command line needs the gRPC ports" : "");
    }

    /** The next request goes to the replica after this one. Another thread may have moved on already. */
    void leave(Replica replica) {
        int index = all.indexOf(replica);
        current.compareAndSet(index, (index + 1) % all.size());
    }

    /** After the answer of a follower, the next request tries another replica: the leader need not forward it. */
    void seekLeader(Replica follower) {
        int index = all.indexOf(follower);
        for (int step = 1; step < all.size(); step++) {
            int next = (index + step) % all.size();
            if (System.nanoTime() - all.get(next).avoidedUntil >= 0) {
                current.compareAndSet(index, next);
                return;
            }
        }
    }

    /** Closes the idle connections. Requests that are under way can go on. */
    public void close() {
        isClosed = true;
        all.forEach(Replica::closeIdle);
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

        /** If this fails, nothing was sent. */
        HttpConnection borrow(int timeoutMillis) throws IOException {
            for (HttpConnection one = idle.pollFirst(); one != null; one = idle.pollFirst()) {
                long millis = one.idleMillis();
                if (millis < CHECKED_AFTER_MILLIS || (millis < IDLE_MILLIS_MAX && !one.isStale())) {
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
