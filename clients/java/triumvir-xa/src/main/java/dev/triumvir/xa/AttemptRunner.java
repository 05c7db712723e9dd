package dev.triumvir.xa;

import dev.triumvir.xa.internal.cluster.Cluster.Decision;
import dev.triumvir.xa.internal.cluster.Json;
import dev.triumvir.xa.internal.cluster.Traces;
import dev.triumvir.xa.internal.commit.Transaction;
import dev.triumvir.xa.internal.saga.Crew;
import dev.triumvir.xa.internal.saga.Run;
import dev.triumvir.xa.internal.support.Log;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;
import java.util.function.Supplier;

/** Runs a claimed attempt, and tells the cluster how it has ended. Only the cluster retries. */
record AttemptRunner(Triumvir triumvir, SagaBuilder.Plan plan, Transactor transactor) implements Crew.Runner {
    /** So that the retries of one saga do not use up the spare threads. */
    private static final int HANGING_MAX = 3;

    @Override
    public Json run(Run run, int hanging, Supplier<Optional<Object>> next) {
        String name = (run.claimed.is("undo", true) ? "undo " : "") + plan.kind() + "/" + run.claimed.text("step");
        AutoCloseable trace =
                Traces.enter(triumvir.coordinator().settings.attemptTracer(), name, run.claimed.text("traceparent"));
        try {
            SagaBuilder.Code code = plan.code().get(run.claimed.text("step"));
            if (code.isLocal() == run.claimed.object("local").fields().isEmpty()) {
                throw new IllegalStateException("the saga has another kind of step under this name than this worker");
            }
            Supplier<Map<String, Object>> work = () -> perform(run, hanging, code);
            if (code.isLocal()) {
                return commit(run, new LocalStep(this, run, code.markers()).settle(work), next);
            } else if (code.isCall()) {
                return commit(run, work.get(), next);
            }
            transact(run, transaction -> {
                transaction.beginStep(run.id);
                Map<String, Object> report = work.get();
                run.endWork();
                transaction.endStep(report);
            });
        } catch (Throwable e) {
            abort(run, new AttemptFailure(e));
        } finally {
            Log.quietly(trace::close);
        }
        return Json.EMPTY;
    }

    /** Runs the work in a new JTA transaction, and returns only if that has committed. */
    void transact(Run run, Consumer<Transaction> work) throws Exception {
        var own = new AtomicReference<Transaction>();
        var endCommit = new AtomicReference<Runnable>(() -> {});
        Runnable step = () -> {
            Transaction transaction = triumvir.current();
            if (!own.compareAndSet(null, transaction)) {
                throw new IllegalStateException("the transactor must not retry a step");
            }
            run.worksIn(transaction);
            work.accept(transaction);
            // The transactor would commit another transaction.
            if (!triumvir.findCurrent().equals(Optional.of(transaction))) {
                throw new IllegalStateException("the step has suspended its transaction");
            }
            endCommit.set(triumvir.coordinator().testSteps.beginCommit(plan.kind()));
        };
        run.beginTurn(triumvir.coordinator().turns, plan.kind()).run(() -> {
            try {
                transactor.transact(run.secondsLeft(), step);
                return null;
            } finally {
                endCommit.get().run();
            }
        });
        if (own.get() == null || !own.get().isCommitted()) {
            throw new IllegalStateException("the step's transaction was not committed");
        }
    }

    /** Returns the object {@code step} of the commit. */
    private Map<String, Object> perform(Run run, int hanging, SagaBuilder.Code code) {
        if (hanging >= HANGING_MAX) {
            throw new IllegalStateException(hanging + " earlier attempts still hang in this worker, so it begins no"
                    + " more. Its log has their stacks");
        }
        Saga.Action action = run.claimed.is("undo", true) ? code.undo() : code.action();
        var attempt = new Attempt(run, code, plan);
        try {
            action.run(attempt);
        } catch (Throwable e) {
            throw new AttemptFailure.Thrown(e);
        }
        return attempt.report();
    }

    /** Returns the saga's next attempt. */
    private Json commit(Run run, Map<String, Object> report, Supplier<Optional<Object>> next) {
        run.endWork();
        var step = new HashMap<>(report);
        next.get().ifPresent(claim -> step.put("next", claim));
        Decision decision = triumvir.coordinator().cluster.commit(run.id, List.of(), List.of(), step);
        if (decision.isMalformed()) {
            throw new AttemptFailure.BadResult(decision.message(), true);
        }
        if (decision.outcome() != Outcome.COMMITTED) {
            throw decision.error(decision.outcome(), "", run.id);
        }
        return decision.next();
    }

    /** Has no effect if the attempt has committed. If the request is lost, the attempt's lease or time runs out. */
    private void abort(Run run, AttemptFailure failure) {
        run.endWork();
        run.heartbeats.flush();
        Map<String, Object> body = failure.report(run);
        Outcome outcome = triumvir.coordinator().cluster.abortStep(run.id, body).outcome();
        if (outcome == Outcome.COMMITTED) {
            Log.warn(run + " is committed, in spite of an exception", failure.error());
        } else if (outcome == Outcome.UNKNOWN) {
            Log.warn("the outcome of " + run + " is unknown, and the cluster will settle it", failure.error());
        } else if (!failure.isIntended(run)) {
            Log.warn(run + " has failed", failure.error());
        }
    }
}
