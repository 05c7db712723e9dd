package dev.triumvir.xa.internal.recovery;

import dev.triumvir.xa.internal.support.Worker;
import java.util.HashSet;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Stream;

/** The transactions of this instance that may have left a branch prepared at one resource. A drain finishes them. */
public final class Leftovers {
    /** So many rounds of recovery may fail before a drain gives up. */
    private static final int ROUNDS_MAX = 5;

    private static final long POLL_MILLIS = 50;

    private final Set<String> ids = ConcurrentHashMap.newKeySet();
    private final AtomicInteger rounds = new AtomicInteger();
    private final Runnable wake;
    private volatile boolean isUrgent;

    Leftovers(Runnable wake) {
        this.wake = wake;
    }

    public void add(String id) {
        ids.add(id);
    }

    /** From now on, recovery does not leave them to their owner first. */
    public void hurry() {
        isUrgent = true;
        if (!ids.isEmpty()) {
            wake.run();
        }
    }

    /** Returns those that are left. */
    public Set<String> await(long deadline) {
        int first = rounds.get();
        while (!ids.isEmpty() && rounds.get() - first < ROUNDS_MAX && System.nanoTime() - deadline < 0) {
            wake.run();
            Worker.sleep(POLL_MILLIS);
        }
        return snapshot();
    }

    boolean isUrgent(String id) {
        return isUrgent && ids.contains(id);
    }

    Set<String> snapshot() {
        return Set.copyOf(ids);
    }

    /** Forgets those from before a complete scan that it has not listed. */
    void scanned(Set<String> before, Stream<String> listed) {
        Set<String> gone = new HashSet<>(before);
        listed.forEach(gone::remove);
        ids.removeAll(gone);
    }

    void roundEnded() {
        rounds.incrementAndGet();
    }
}
