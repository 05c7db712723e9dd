package dev.triumvir.xa.internal.recovery;

import dev.triumvir.xa.Status;
import dev.triumvir.xa.internal.link.BranchId;
import dev.triumvir.xa.internal.link.Fitness;
import dev.triumvir.xa.internal.link.Link;
import dev.triumvir.xa.internal.link.Site;
import dev.triumvir.xa.internal.support.Log;
import dev.triumvir.xa.internal.support.Settings;
import dev.triumvir.xa.internal.support.Worker;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Optional;
import java.util.Queue;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;

/** A wrapped data source or connection factory: what its transactions and its {@link Recovery} share. */
public final class Resource {
    private static final long POLL_MILLIS = 10;

    /** The end of a round of recovery. The error may be null. */
    private record Round(long nanos, String error, int prepared, List<String> stuck) {}

    public final Leftovers leftovers = new Leftovers(() -> worker().wake());
    public final Fitness fitness;

    private final String name;
    private final Instance instance;
    private final Settings settings;
    private final Places places;
    private final Worker worker;
    private final Pooled pooled = new Pooled();
    /** Where recovery is. Until its first scan, where the application's first connection is. */
    private final AtomicReference<Site> site = new AtomicReference<>();
    /** Null if only a connection can tell it. */
    private final String location;

    private final AtomicBoolean hasMoved = new AtomicBoolean();
    private final AtomicInteger branches = new AtomicInteger();
    private final Queue<BranchId> unprepared = new ConcurrentLinkedQueue<>();
    /** Released when a scan has succeeded or failed. */
    private final AtomicReference<CountDownLatch> nextScan = new AtomicReference<>(new CountDownLatch(1));
    /** Released when recovery has finished all that it has found after {@link #remove} had asked for that. */
    private final CountDownLatch settled = new CountDownLatch(1);

    private volatile boolean isRemoved;
    private volatile boolean isSettling;
    private volatile Instant lastScan;
    private volatile Round round = new Round(System.nanoTime(), "not scanned yet", 0, List.of());

    public Resource(Instance instance, String name, String location, Callable<Link> connect) {
        this.name = name;
        this.instance = instance;
        this.location = location;
        fitness = new Fitness(name);
        settings = instance.settings();
        places = new Places(settings.applicationName(), name);
        var recovery = new Recovery(instance, this, places, new Line(name, settings, connect));
        worker = new Worker("recovery-" + name, recovery::round, recovery::close);
    }

    public String name() {
        return name;
    }

    public Worker worker() {
        return worker;
    }

    public Pooled pooled() {
        return pooled;
    }

    /** {@code NAME@PLACE} of the server that recovery scans, or null until the resource was reached. */
    String outsideName() {
        Site known = site.get();
        return known != null ? places.of(known) : location != null ? places.ofLocation(location) : null;
    }

    /** {@code NAME@PLACE} for a branch at this server. */
    public String outsideName(Site server) {
        return places.of(server);
    }

    /** The application has opened a connection. If that is at another server than recovery's, the URL leads elsewhere. */
    public void reached(Site server) {
        if (!site.compareAndSet(null, server) && !site.get().isSameServer(server)) {
            hasMoved.set(true);
        }
    }

    boolean takeHasMoved() {
        return hasMoved.getAndSet(false);
    }

    /** Counts a new branch until {@link #leave}. Returns false if the resource takes none any more. */
    public boolean enter() {
        branches.incrementAndGet();
        if (isRemoved) {
            leave();
            return false;
        }
        return true;
    }

    public void leave() {
        branches.decrementAndGet();
    }

    public boolean isRemoved() {
        return isRemoved;
    }

    /** Refuses new branches, finishes the others, and stops recovery. Returns whether nothing is left. */
    public boolean remove() {
        isRemoved = true;
        long deadline = deadline();
        while (branches.get() > 0 && System.nanoTime() - deadline < 0) {
            Worker.sleep(POLL_MILLIS);
        }
        int running = branches.get();
        boolean isSettled = settle();
        Status.Resource last = status();
        worker.stop();
        worker.awaitEnd(deadline());
        if (running > 0) {
            Log.warn(name + " is removed while transactions still use " + running + " of its connections");
        }
        if (!isSettled) {
            Log.warn(name + " is removed with " + last.prepared() + " prepared branches, and may owe commits"
                    + last.error().or(instance.ids()::trouble).map(why -> ": " + why).orElse(""));
        }
        return running == 0 && isSettled;
    }

    private boolean settle() {
        if (lastScan == null || worker.isStopped()) {
            isSettling = true;
            return round.prepared() == 0;
        }
        long deadline = deadline();
        instance.confirmations().flush(deadline);
        isSettling = true;
        leftovers.hurry();
        worker.wake();
        Worker.await(settled, deadline);
        return settled.getCount() == 0;
    }

    boolean isSettling() {
        return isSettling;
    }

    void settled() {
        settled.countDown();
    }

    private long deadline() {
        return System.nanoTime() + settings.commitTimeout().toNanos();
    }

    /**
     * Whether a scan has ever succeeded, and the resource still has its recovery. If none has, it waits for the one under
     * way, and for one that begins later.
     */
    public boolean awaitFirstScan() {
        long deadline = deadline();
        for (int scans = 0; scans < 2 && lastScan == null; scans++) {
            CountDownLatch next = nextScan.get();
            if (lastScan == null) {
                worker.wake();
                Worker.await(next, deadline);
            }
        }
        return lastScan != null && !isSettling;
    }

    /** Lets recovery roll back a branch that was never prepared, and whose connection is closed. */
    public void rollBackUnprepared(BranchId branch) {
        unprepared.add(branch);
        worker.wake();
    }

    /** Null if there is none. */
    BranchId nextUnprepared() {
        return unprepared.poll();
    }

    void scanned(Site server) {
        site.set(server);
        lastScan = Instant.now();
        nextScan.getAndSet(new CountDownLatch(1)).countDown();
    }

    /** {@code error} is null after a success. */
    void roundEnded(String error, int prepared, List<String> stuck) {
        round = new Round(System.nanoTime(), error, prepared, stuck);
        leftovers.roundEnded();
        nextScan.getAndSet(new CountDownLatch(1)).countDown();
    }

    public Status.Resource status() {
        Round last = round;
        Duration age = Duration.ofNanos(System.nanoTime() - last.nanos());
        boolean hangs = age.compareTo(settings.commitTimeout().multipliedBy(3).plus(settings.scanInterval())) > 0;
        String error = worker.isStopped() && isRemoved
                ? "it was removed from Triumvir"
                : hangs ? "no scan has ended for " + age.toSeconds() + " seconds" : last.error();
        return new Status.Resource(
                name,
                Optional.ofNullable(outsideName()),
                Optional.ofNullable(lastScan),
                Optional.ofNullable(error).or(fitness::error),
                last.prepared(),
                last.stuck());
    }
}
