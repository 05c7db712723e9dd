package dev.triumvir.xa.internal.saga;

import dev.triumvir.xa.internal.cluster.Json;
import dev.triumvir.xa.internal.commit.Coordinator;
import dev.triumvir.xa.internal.commit.Transaction;
import dev.triumvir.xa.internal.support.Log;
import dev.triumvir.xa.internal.support.Worker;
import java.time.Duration;
import java.util.HashSet;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.UUID;
import java.util.function.Supplier;

/** The threads that claim and run the attempts of one kind of saga. One that hangs in an attempt is replaced. */
public final class Crew {
    private static final Duration PAUSE_WHILE_SILENT = Duration.ofMillis(100);
    private static final Duration PAUSE_AFTER_FAILURE = Duration.ofSeconds(1);
    private static final long CLOSE_POLL_MILLIS = 10;
    /** So many threads are replaced for each one that the application has asked for. */
    private static final int SPARES = 8;

    /** Runs an attempt, and tells the cluster how it has ended. */
    public interface Runner {
        /**
         * Returns the saga's next attempt, which has no {@code id} if there is none.
         *
         * @param hanging how many abandoned runs of the same step and saga have not ended
         * @param next supplies the field {@code next} of the commit, if there is to be one
         */
        Json run(Run run, int hanging, Supplier<Optional<Object>> next);
    }

    private final Coordinator coordinator;
    private final String kind;
    private final int size;
    private final Runner runner;
    private final Claims claims;
    private final Leases leases;
    private final Set<Slot> slots = new HashSet<>();
    /** Each keeps one of the slots. */
    private final Set<Run> abandoned = new HashSet<>();

    private int started;
    private volatile boolean isStopped;

    public Crew(Coordinator coordinator, String kind, Map<?, ?> plan, int size, Duration lease, Runner runner) {
        this.coordinator = coordinator;
        this.kind = kind;
        this.size = size;
        this.runner = runner;
        claims = new Claims(coordinator, kind, plan, lease);
        leases = new Leases(coordinator.sagaCalls, kind, lease, this::lose);
    }

    public void start() {
        leases.worker.start();
        fill();
    }

    public synchronized void stop() {
        isStopped = true;
        slots.forEach(slot -> slot.worker.wake());
    }

    /**
     * After the stop. It waits until a time of {@link System#nanoTime}, but not for abandoned runs. A call that sends
     * heartbeats learns of the stop only at its next one, so it gets the rest of its timeout.
     */
    public void close(long deadline) {
        while (usable() > 0 && (System.nanoTime() - deadline < 0 || hasHeartbeats())) {
            Worker.sleep(CLOSE_POLL_MILLIS);
        }
        leases.worker.stop();
    }

    private synchronized boolean hasHeartbeats() {
        return slots.stream()
                .map(slot -> slot.running)
                .anyMatch(run -> run != null && run.heartbeats.hasBegun() && !run.isAbandoned());
    }

    private synchronized int usable() {
        return slots.size() - abandoned.size();
    }

    /** Returns false if it may start no more threads. */
    private synchronized boolean fill() {
        while (!isStopped && usable() < size) {
            if (slots.size() == size + SPARES * size) {
                return false;
            }
            var slot = new Slot(++started);
            slot.worker.start();
            slots.add(slot);
        }
        return true;
    }

    private synchronized boolean leaveIfUnneeded(Slot slot) {
        return (isStopped || usable() > size) && slots.remove(slot);
    }

    private synchronized int hanging(String key) {
        return (int) abandoned.stream().filter(run -> run.claimed.is("key", key)).count();
    }

    private synchronized void forget(Run run) {
        abandoned.remove(run);
    }

    /** The successor may need the locks of its transaction. */
    private void lose(Run run) {
        if (abandon(run, "the cluster has taken it back")) {
            run.transaction().ifPresent(Transaction::expireNow);
        }
    }

    /** The thread is not interrupted: some drivers close their files then. */
    private boolean abandon(Run run, String why) {
        boolean isReplaced;
        synchronized (this) {
            if (!run.abandon()) {
                return false;
            }
            abandoned.add(run);
            isReplaced = fill();
        }
        leases.drop(run);
        var stack = new Exception("the stack of " + run.thread.getName());
        stack.setStackTrace(run.thread.getStackTrace());
        Log.warn(run + " still runs, although " + why, stack);
        if (!isReplaced) {
            Log.error("more than " + SPARES * size + " attempts of " + kind + " hang, so their threads are no longer"
                    + " replaced. Give the requests in their code a timeout");
        }
        return true;
    }

    /** One thread. */
    private final class Slot {
        final Worker worker;

        /** It stays the same until the cluster answers, which may have given an attempt to it. */
        private String claim = UUID.randomUUID().toString();
        /** The attempt that is to run at once, if it has an {@code id}. */
        private Json due = Json.EMPTY;

        private volatile Run running;

        Slot(int number) {
            worker = new Worker("saga-" + kind + "-" + number, this::step, () -> {});
        }

        private Duration step() {
            if (due.has("id")) {
                runDue();
            } else if (leaveIfUnneeded(this)) {
                worker.stop();
            } else if (coordinator.ids.trouble().isPresent()) {
                // No step could be prepared, and each failure would lengthen its saga's backoff.
                return PAUSE_WHILE_SILENT;
            } else {
                Optional<Json> answer = claims.send(claim, () -> isStopped);
                answer.ifPresent(this::take);
                return answer.isPresent() ? Duration.ZERO : PAUSE_AFTER_FAILURE;
            }
            return Duration.ZERO;
        }

        private void take(Json answer) {
            claim = UUID.randomUUID().toString();
            due = answer;
        }

        private void runDue() {
            Json claimed = due;
            due = Json.EMPTY;
            var run = new Run(claimed, leases, () -> isStopped);
            running = run;
            leases.hold(run);
            run.watch(coordinator.timers, () -> abandon(run, "its time has run out"));
            try {
                Json following = runner.run(run, hanging(claimed.text("key")), () -> next(run));
                // Otherwise the text stays: a copy of the commit whose answer is lost may have got an attempt.
                if (following.has("id")) {
                    take(following);
                }
            } finally {
                run.endWork();
                leases.drop(run);
                forget(run);
                running = null;
            }
        }

        private Optional<Object> next(Run run) {
            boolean isWanted = !run.isAbandoned() && !isStopped;
            return isWanted ? Optional.of(claims.next(claim)) : Optional.empty();
        }
    }
}
