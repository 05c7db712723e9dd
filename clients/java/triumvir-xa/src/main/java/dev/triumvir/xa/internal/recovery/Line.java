package dev.triumvir.xa.internal.recovery;

import dev.triumvir.xa.internal.link.Link;
import dev.triumvir.xa.internal.support.Log;
import dev.triumvir.xa.internal.support.Settings;
import java.time.Duration;
import java.util.Collection;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;

/**
 * Recovery's own connection to a resource. It is renewed regularly, because the URL may lead elsewhere by now. The driver
 * runs in another thread, because not all drivers have timeouts: recovery gives up a connection that does not answer.
 */
final class Line {
    /** Recovery has other work, and tries again later. */
    static final Duration STANDBY_PATIENCE = Duration.ofSeconds(2);

    private static final int SCANS_PER_CONNECTION = 10;
    private static final Duration PATIENCE_MIN = Duration.ofSeconds(5);
    private static final int DOUBLINGS_MAX = 3;
    /** Those that hang in a driver count, too. */
    private static final int THREADS_MAX = 32;

    /** Calls to the driver. */
    interface Step {
        void run(Link link) throws Exception;
    }

    private final Callable<Link> connect;
    private final Duration patience;
    private final ThreadPoolExecutor threads;

    private Link link;
    private long connectedNanos;
    private int scansLeft;
    /** A server that is only slow gets more time after each timeout. */
    private int doublings;

    Line(String name, Settings settings, Callable<Link> connect) {
        this.connect = connect;
        patience = settings.commitTimeout().compareTo(PATIENCE_MIN) > 0 ? settings.commitTimeout() : PATIENCE_MIN;
        threads = new ThreadPoolExecutor(0, THREADS_MAX, 1, TimeUnit.MINUTES, new SynchronousQueue<>(), work -> {
            var thread = new Thread(work, "triumvir-driver-" + name);
            thread.setDaemon(true);
            return thread;
        });
    }

    /** The next scan gets a new connection. */
    void renew() {
        scansLeft = 0;
    }

    /** Connects if that is due. If the server refuses a new connection, the old one serves on. */
    void open() throws Exception {
        if (link != null && scansLeft-- > 0) {
            return;
        }
        scansLeft = SCANS_PER_CONNECTION;
        long start = System.nanoTime();
        CompletableFuture<Link> opening = begin(() -> {
            Link opened = connect.call();
            Log.quietly(() -> opened.setNetworkTimeout(patience.multipliedBy(1L << DOUBLINGS_MAX)));
            return opened;
        });
        try {
            Link opened = await(opening);
            if (link != null) {
                inBackground(link::close);
            }
            link = opened;
            connectedNanos = start;
        } catch (Exception e) {
            var _ = opening.thenAccept(Link::destroy);
            if (link == null) {
                throw e;
            }
        }
    }

    Scan scan(Collection<String> positions) throws Exception {
        long connected = connectedNanos;
        Link used = link;
        Scan scan = call(() -> Scan.of(used, connected, positions));
        doublings = 0;
        return scan;
    }

    boolean awaitStandby() throws Exception {
        Link used = link;
        return call(() -> used.awaitStandby(STANDBY_PATIENCE));
    }

    private <T> T call(Callable<T> work) throws Exception {
        if (link == null) {
            throw new IllegalStateException("the connection is closed");
        }
        try {
            return await(begin(work));
        } catch (TimeoutException e) {
            disconnect();
            throw e;
        }
    }

    void run(Step step) throws Exception {
        Link used = link;
        call(() -> {
            step.run(used);
            return null;
        });
    }

    /** Null if it is closed. Only for calls that do no I/O. */
    Link link() {
        return link;
    }

    void disconnect() {
        if (link != null) {
            inBackground(link::destroy);
            link = null;
        }
    }

    /** Closing a connection can hang, too. */
    void inBackground(Runnable closing) {
        Log.quietly(() -> threads.execute(closing));
    }

    void close() {
        if (link != null) {
            inBackground(link::close);
        }
        threads.shutdown();
        Log.quietly(() -> threads.awaitTermination(patience.toNanos(), TimeUnit.NANOSECONDS));
    }

    private <T> CompletableFuture<T> begin(Callable<T> work) {
        var result = new CompletableFuture<T>();
        threads.execute(() -> {
            try {
                result.complete(work.call());
            } catch (Exception | Error e) {
                result.completeExceptionally(e);
            }
        });
        return result;
    }

    private <T> T await(CompletableFuture<T> result) throws Exception {
        Duration limit = patience.multipliedBy(1L << doublings);
        try {
            return result.get(limit.toNanos(), TimeUnit.NANOSECONDS);
        } catch (ExecutionException e) {
            throw e.getCause() instanceof Exception cause ? cause : e;
        } catch (TimeoutException e) {
            doublings = Math.min(DOUBLINGS_MAX, doublings + 1);
            throw new TimeoutException("the server has not answered for " + limit.toSeconds() + " seconds");
        }
    }
}
