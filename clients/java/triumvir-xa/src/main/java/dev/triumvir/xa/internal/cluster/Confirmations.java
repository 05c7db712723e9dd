package dev.triumvir.xa.internal.cluster;

import dev.triumvir.xa.Outcome;
import dev.triumvir.xa.internal.support.Log;
import dev.triumvir.xa.internal.support.Worker;
import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;

/**
 * Sends confirmations in batches. One that is lost does no harm: recovery finds the commit owed, and its branches
 * absent. It also sends the aborts of transactions that would have started or signalled sagas. Without one,
 * the id expires.
 */
public final class Confirmations {
    private static final Duration INTERVAL = Duration.ofMillis(200);

    private final Cluster cluster;
    private final Worker worker = new Worker("confirmations", this::send, this::sendRest);
    private final AtomicInteger count = new AtomicInteger();
    private final Queue<String> aborts = new ConcurrentLinkedQueue<>();
    private final AtomicReference<CountDownLatch> nextSent = new AtomicReference<>(new CountDownLatch(1));
    private Map<String, List<String>> waiting = new HashMap<>();

    public Confirmations(Cluster cluster) {
        this.cluster = cluster;
    }

    public Worker worker() {
        return worker;
    }

    public int count() {
        return count.get();
    }

    public synchronized void add(String resource, String id) {
        waiting.computeIfAbsent(resource, name -> new ArrayList<>()).add(id);
        count.incrementAndGet();
    }

    /** Has no effect if the transaction has committed. */
    public void addAbort(String id) {
        aborts.add(id);
        worker.wake();
    }

    /** Waits until those that are queued now were sent once. */
    public void flush(long deadline) {
        CountDownLatch sent = nextSent.get();
        worker.wake();
        Worker.await(sent, deadline);
    }

    private synchronized Map<String, List<String>> take() {
        Map<String, List<String>> taken = waiting;
        waiting = new HashMap<>();
        return taken;
    }

    private Duration send() {
        CountDownLatch sent = nextSent.getAndSet(new CountDownLatch(1));
        take().forEach((resource, ids) -> {
            try {
                cluster.confirm(resource, ids, false, null);
            } catch (IOException e) {
                if (cluster.silence().isPresent()) {
                    ids.forEach(id -> add(resource, id));
                } else {
                    Log.warn("cannot confirm commits at " + resource + ": " + e.getMessage());
                }
            } finally {
                count.addAndGet(-ids.size());
            }
        });
        sent.countDown();
        // One at a time, so that confirmations do not wait behind many.
        return sendAbort() ? Duration.ZERO : INTERVAL;
    }

    private void sendRest() {
        while (send().isZero()) {
            // More aborts may wait.
        }
    }

    /** Returns whether one was answered. */
    private boolean sendAbort() {
        String id = aborts.peek();
        if (id == null || cluster.silence().isPresent()) {
            return false;
        }
        boolean isAnswered = cluster.abort(id, "").outcome() != Outcome.UNKNOWN
                || cluster.silence().isEmpty();
        return isAnswered && aborts.remove(id);
    }
}
