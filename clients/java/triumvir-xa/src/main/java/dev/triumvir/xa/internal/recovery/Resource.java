package dev.triumvir.xa.internal.recovery;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.triumvir.xa.Status;
import dev.triumvir.xa.internal.link.BranchId;
import dev.triumvir.xa.internal.link.Link;
import dev.triumvir.xa.internal.support.Settings;
import dev.triumvir.xa.internal.support.Worker;
import java.math.BigInteger;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.sql.SQLException;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Optional;
import java.util.Queue;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicReference;

/** A wrapped data source or connection factory: what its transactions and its {@link Recovery} share. */
public final class Resource {
    private static final int PLACE_DIGITS = 6;

    /** The end of a round of recovery. The error may be null. */
    private record Round(long nanos, String error, int prepared, List<String> stuck) {}

    private final String name;
    private final Settings settings;
    private final Worker worker;
    private final AtomicReference<String> outsideName = new AtomicReference<>();
    private final Queue<BranchId> unprepared = new ConcurrentLinkedQueue<>();
    /** Released when a scan has succeeded or failed. */
    private final AtomicReference<CountDownLatch> nextScan = new AtomicReference<>(new CountDownLatch(1));

    private volatile Instant lastScan;
    private volatile Round round = new Round(System.nanoTime(), "not scanned yet", 0, List.of());

    public Resource(Instance instance, String name, String location, Callable<Link> connect) {
        this.name = name;
        settings = instance.settings();
        if (location != null) {
            locate(location);
        }
        var recovery = new Recovery(instance, this, connect);
        worker = new Worker("recovery-" + name, recovery::round, recovery::disconnect);
    }

    public String name() {
        return name;
    }

    public Worker worker() {
        return worker;
    }

    /** {@code NAME@PLACE}, or null until the resource was reached. */
    public String outsideName() {
        return outsideName.get();
    }

    public void locate(Link link) throws SQLException {
        if (outsideName.get() == null) {
            locate(link.location());
        }
    }

    /** A changed URL, or a name that two applications use, gives another resource. */
    private void locate(String location) {
        try {
            byte[] hash = MessageDigest.getInstance("SHA-256")
                    .digest((settings.applicationName() + "\n" + location).getBytes(UTF_8));
            String digits = new BigInteger(1, hash).toString(36);
            outsideName.compareAndSet(null, name + "@" + digits.substring(digits.length() - PLACE_DIGITS));
        } catch (NoSuchAlgorithmException e) {
            throw new IllegalStateException("every JDK has SHA-256", e);
        }
    }

    /**
     * Whether a scan has ever succeeded. If none has, it waits for the one under way, and for one that begins later.
     */
    public boolean awaitFirstScan() {
        long deadline = System.nanoTime() + settings.commitTimeout().toNanos();
        for (int scans = 0; scans < 2 && lastScan == null; scans++) {
            CountDownLatch next = nextScan.get();
            if (lastScan == null) {
                worker.wake();
                Worker.await(next, deadline);
            }
        }
        return lastScan != null;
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

    void scanned() {
        lastScan = Instant.now();
        nextScan.getAndSet(new CountDownLatch(1)).countDown();
    }

    /** {@code error} is null after a success. */
    void roundEnded(String error, int prepared, List<String> stuck) {
        round = new Round(System.nanoTime(), error, prepared, stuck);
        nextScan.getAndSet(new CountDownLatch(1)).countDown();
    }

    public Status.Resource status() {
        Round last = round;
        Duration age = Duration.ofNanos(System.nanoTime() - last.nanos());
        boolean hangs = age.compareTo(settings.commitTimeout().multipliedBy(3).plus(settings.scanInterval())) > 0;
        String error = hangs ? "no scan has ended for " + age.toSeconds() + " seconds" : last.error();
        return new Status.Resource(
                name,
                Optional.ofNullable(outsideName()),
                Optional.ofNullable(lastScan),
                Optional.ofNullable(error),
                last.prepared(),
                last.stuck());
    }
}
