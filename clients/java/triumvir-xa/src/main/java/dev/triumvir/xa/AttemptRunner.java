package dev.triumvir.xa;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.triumvir.xa.internal.cluster.Cluster.Decision;
import dev.triumvir.xa.internal.cluster.Ids;
import dev.triumvir.xa.internal.cluster.Json;
import dev.triumvir.xa.internal.commit.Transaction;
import dev.triumvir.xa.internal.support.Log;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicReference;

/** Runs a claimed attempt, and tells the cluster how it has ended. Only the cluster retries. */
record AttemptRunner(Triumvir triumvir, SagaBuilder.Plan plan, Transactor transactor) {
    /** Carries what the application's code has thrown through the transactor. */
    private static final class Thrown extends RuntimeException {
        private static final long serialVersionUID = 1;

        Thrown(Throwable cause) {
            super(cause);
        }
    }

    void run(Json claimed) {
        String id = Ids.checked(claimed.text("id"));
        var attempt = new Attempt(claimed);
        try {
            SagaBuilder.Code code = plan.code().get(claimed.text("step"));
            Saga.Action action = claimed.is("undo", true) ? code.undo() : code.action();
            if (code.isCall()) {
                runCall(id, action, attempt);
            } else {
                runStep(id, action, attempt, claimed.number("timeout_millis"));
            }
        } catch (Throwable e) {
            giveUp(id, attempt, e);
        }
    }

    private void runCall(String id, Saga.Action action, Attempt attempt) {
        Decision decision = triumvir.coordinator().cluster.commit(id, List.of(), List.of(), perform(action, attempt));
        if (decision.outcome() != Outcome.COMMITTED) {
            throw new TriumvirException(decision.reason(), id, decision.outcome(), decision.isTransient(), null);
        }
    }

    private void runStep(String id, Saga.Action action, Attempt attempt, long timeoutMillis) throws Exception {
        var own = new AtomicReference<Transaction>();
        transactor.transact((int) (timeoutMillis / 1000 + 1), () -> {
            Transaction transaction = triumvir.current();
            if (!own.compareAndSet(null, transaction)) {
                throw new IllegalStateException("the transactor must not retry a step");
            }
            transaction.beginStep(id);
            transaction.endStep(perform(action, attempt));
            // The transactor would commit another transaction.
            if (!triumvir.isCurrent(id)) {
                throw new IllegalStateException("the step has suspended its transaction");
            }
        });
        if (own.get() == null || !own.get().isCommitted()) {
            throw new IllegalStateException("the step's transaction was not committed");
        }
    }

    /** Returns the field {@code step} of the commit request. */
    private static Map<String, Object> perform(Saga.Action action, Attempt attempt) {
        try {
            action.run(attempt);
        } catch (Throwable e) {
            throw new Thrown(e);
        }
        return Collections.singletonMap("result", attempt.result());
    }

    /** Has no effect if the attempt has committed. If the request is lost, the attempt times out. */
    private void giveUp(String id, Attempt attempt, Throwable failure) {
        Throwable error = failure instanceof Thrown
                ? failure.getCause()
                : TriumvirException.find(failure).map(Throwable.class::cast).orElse(failure);
        boolean isRefusal = error instanceof StepRefusedException;
        String why = (isRefusal ? "" : error.getClass().getSimpleName() + ": ") + Log.describe(error);
        // The cluster refuses half of a surrogate pair.
        Map<String, String> step = Map.of(isRefusal ? "refused" : "error", new String(why.getBytes(UTF_8), UTF_8));
        Outcome outcome = triumvir.coordinator().cluster.abortStep(id, step).outcome();
        if (outcome == Outcome.COMMITTED) {
            Log.warn(attempt + " is committed, in spite of an exception", error);
        } else if (outcome == Outcome.UNKNOWN) {
            Log.warn("the outcome of " + attempt + " is unknown, and the cluster will settle it", error);
        } else if (!isRefusal) {
            Log.warn(attempt + " has failed", error);
        }
    }
}
