package dev.triumvir.xa.internal.commit;

import dev.triumvir.xa.internal.recovery.Resource;
import dev.triumvir.xa.internal.support.Log;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Queue;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;
import java.util.function.Supplier;
import java.util.stream.Stream;

/** Remembers which work has met a deadlock across databases, and lets its attempts wait for the cluster's turns. */
public final class Turns {
    private static final Duration PATIENCE = Duration.ofMinutes(1);
    private static final long MEMORY_NANOS = Duration.ofMinutes(1).toNanos();
    private static final int WORKS_MAX = 1000;
    private static final int REPORTS_MAX = 100;

    /** By their names in the application. */
    public final Map<String, Resource> databases = new ConcurrentHashMap<>();

    final Coordinator coordinator;

    /** Only the work that has reports or is jammed. */
    private final Map<String, Work> works = new ConcurrentHashMap<>();
    /** The application retries, so the same work in the same thread counts as a retry until it succeeds. */
    @SuppressWarnings("ThreadLocalUsage")
    private final ThreadLocal<Report> lastOfThread = new ThreadLocal<>();

    private record Report(String work, Map<String, Object> body, long nanos) {
        boolean isOld() {
            return System.nanoTime() - nanos >= MEMORY_NANOS;
        }
    }

    private static final class Work {
        final Queue<Report> reports = new ArrayDeque<>();
        long jammedUntil = System.nanoTime();

        boolean needsTurn() {
            while (!reports.isEmpty() && reports.peek().isOld()) {
                reports.remove();
            }
            return !reports.isEmpty() || System.nanoTime() - jammedUntil < 0;
        }
    }

    Turns(Coordinator coordinator) {
        this.coordinator = coordinator;
    }

    /** Call it before a transaction of the application begins. It asks for the name only if some work was blocked. */
    public Turn beginCall(Supplier<String> work) {
        Report last = lastOfThread.get();
        boolean isRetry = last != null && !last.isOld() && last.work().equals(work.get());
        Turn turn = begin(work, isRetry, PATIENCE, Thread.currentThread()::isInterrupted);
        turn.afterSuccess = isRetry ? lastOfThread::remove : () -> {};
        return turn;
    }

    /** Call it before the transaction of a saga's step begins. */
    public Turn beginStep(Supplier<String> work, Duration patience, BooleanSupplier isStopping) {
        Turn turn = begin(work, false, patience, isStopping);
        turn.isOfStep = true;
        return turn;
    }

    private Turn begin(Supplier<String> work, boolean isRetry, Duration patience, BooleanSupplier isStopping) {
        var turn = new Turn(this, work);
        if (turn.enter() && (isRetry || !works.isEmpty()) && databases.size() > 1) {
            Log.quietly(() -> request(work.get(), isRetry).ifPresent(body -> turn.await(body, patience, isStopping)));
        }
        return turn;
    }

    /** Empty if the work needs no turn. A thread that has a branch must not wait, because it holds locks. */
    private synchronized Optional<Map<String, Object>> request(String name, boolean isRetry) {
        works.values().removeIf(work -> !work.needsTurn());
        Work work = works.get(name);
        if ((work == null && !isRetry) || coordinator.hasBranchOfThread()) {
            return Optional.empty();
        }
        var body = new HashMap<String, Object>();
        body.put("participants", outsideNames(databases.keySet()));
        if (work != null && !work.reports.isEmpty()) {
            body.put("blocked", work.reports.remove().body());
        }
        return Optional.of(body);
    }

    synchronized boolean isJammed(String name) {
        return works.containsKey(name) && System.nanoTime() - works.get(name).jammedUntil < 0;
    }

    synchronized void jammed(String name, long millis) {
        work(name).jammedUntil = System.nanoTime() + TimeUnit.MILLISECONDS.toNanos(millis);
    }

    /** The next attempt of the work sends the report, in whichever thread it runs. */
    synchronized void blocked(String name, Collection<String> entered, boolean wasInTurn) {
        var report = new Report(name, Map.of("entered", outsideNames(entered), "in_turn", wasInTurn), System.nanoTime());
        lastOfThread.set(report);
        Queue<Report> reports = work(name).reports;
        reports.add(report);
        if (reports.size() > REPORTS_MAX) {
            reports.remove();
        }
    }

    /** A full table does not keep new work. */
    private Work work(String name) {
        return works.size() < WORKS_MAX
                ? works.computeIfAbsent(name, any -> new Work())
                : works.getOrDefault(name, new Work());
    }

    private List<String> outsideNames(Collection<String> names) {
        return names.stream()
                .flatMap(name -> Stream.ofNullable(databases.get(name)))
                .flatMap(database -> database.status().outsideName().stream())
                .toList();
    }
}
