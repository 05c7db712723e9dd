package dev.triumvir.xa;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.triumvir.xa.internal.commit.Transaction;
import dev.triumvir.xa.internal.link.Failures;
import dev.triumvir.xa.internal.saga.Run;
import dev.triumvir.xa.internal.support.Log;
import java.util.Map;
import java.util.Optional;

/** Why an attempt has not committed, and what that means for its saga. */
record AttemptFailure(Throwable caught) {
    /** The row may be that of a transaction which was about to be undone. So it gets two more attempts. */
    private static final int UNIQUE_VIOLATIONS_RETRIED = 2;

    /** Carries an exception of the application's code, or a checked one, through the transactor. */
    static final class Thrown extends RuntimeException {
        private static final long serialVersionUID = 1;

        Thrown(Throwable cause) {
            super(cause);
        }
    }

    /** A result, a progress or a choice that the cluster would not take. */
    static final class BadResult extends IllegalArgumentException {
        private static final long serialVersionUID = 1;

        /** Whether it belongs to a call, or to a local step that has committed. */
        final boolean tookEffect;

        BadResult(String message) {
            this(message, false);
        }

        BadResult(String message, boolean tookEffect) {
            super(message);
            this.tookEffect = tookEffect;
        }
    }

    Throwable error() {
        return caught instanceof Thrown
                ? caught.getCause()
                : TriumvirException.find(caught).map(Throwable.class::cast).orElse(caught);
    }

    boolean isRefusal() {
        return error() instanceof StepRefusedException;
    }

    /** Whether the application's code has ended the attempt on purpose, or as the cluster has asked. */
    boolean isIntended(Run run) {
        return isRefusal() || later(run).isPresent() || run.heartbeats.isHandedBack();
    }

    private Optional<Map<String, Object>> later(Run run) {
        if (run.heartbeats.isCancelled()) {
            return Optional.of(Map.of("after_millis", 0));
        }
        return error() instanceof LaterException later ? Optional.of(later.fields()) : Optional.empty();
    }

    String reason() {
        return wellFormed(Log.describe(error()));
    }

    /** The body of the abort. */
    Map<String, Object> report(Run run) {
        // A cancel gives up a step after a fatal failure, and would leave this work without its compensation.
        if (Failures.anyCause(caught, Failures.Leak.class::isInstance)) {
            return Map.of("step", Map.of("stuck", reason()), "traceback", wellFormed(Log.trace(error())));
        }
        if (run.heartbeats.isHandedBack() && !(error() instanceof LaterException)) {
            return Map.of("step", Map.of("later", run.heartbeats.handBack()));
        }
        // Even after a refusal, a cancelled call may have done a part of its work, which its compensation must undo.
        Optional<Map<String, Object>> later = later(run);
        if (later.isPresent()) {
            return Map.of("step", Map.of("later", later.get()));
        }
        if (isRefusal()) {
            return Map.of("step", Map.of("refused", reason()));
        }
        Throwable error = error();
        String why = (error instanceof BadResult ? "" : error.getClass().getSimpleName() + ": ") + reason();
        // A pool that cannot enlist its connection does not say why.
        String mistake = run.transaction().flatMap(Transaction::mistake).orElse("");
        if (!why.contains(mistake) && !mistake.contains(reason())) {
            why += " (" + wellFormed(mistake) + ")";
        }
        String traceback = wellFormed(Log.trace(error));
        if (Failures.anyCause(caught, cause -> cause instanceof BadResult bad && bad.tookEffect)) {
            return Map.of("step", Map.of("took_effect", reason()), "traceback", traceback);
        }
        boolean isFatal = Failures.anyCause(caught, cause -> cause instanceof BadResult)
                || (run.claimed.number("failures") >= UNIQUE_VIOLATIONS_RETRIED && Failures.isUniqueViolation(caught));
        return Map.of("step", Map.of(isFatal ? "fatal" : "error", why), "traceback", traceback);
    }

    /** The cluster refuses half of a surrogate pair. */
    private static String wellFormed(String text) {
        return new String(text.getBytes(UTF_8), UTF_8);
    }
}
