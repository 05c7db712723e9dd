package dev.triumvir.xa;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.triumvir.xa.internal.cluster.Json;
import dev.triumvir.xa.internal.commit.Coordinator;
import dev.triumvir.xa.internal.commit.Transaction;
import dev.triumvir.xa.internal.jdbc.Markers;
import dev.triumvir.xa.internal.jdbc.Markers.Marker;
import dev.triumvir.xa.internal.link.Failures;
import dev.triumvir.xa.internal.saga.Run;
import dev.triumvir.xa.internal.support.Log;
import java.io.IOException;
import java.sql.SQLException;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Supplier;

/** An attempt at a local step, up to its report. The manual's page "How local steps work" has the rules. */
final class LocalStep {
    /** It begins a marker that has a choice beside the result. */
    private static final String CHOICE = ">";

    private final AttemptRunner runner;
    private final Run run;
    private final Json local;
    private final Markers.Step table;

    LocalStep(AttemptRunner runner, Run run, Markers markers) throws SQLException {
        this.runner = runner;
        this.run = run;
        local = run.claimed.object("local");
        Coordinator coordinator = runner.triumvir().coordinator();
        table = coordinator.outerTransaction().isPresent()
                ? markers.inMemory(run.claimed.text("key"))
                : markers.of(run.claimed, coordinator.sagaCalls::markers);
    }

    /** Returns the report that the database has committed, by this attempt or another one, or throws the failure. */
    Map<String, Object> settle(Supplier<Map<String, Object>> work) throws Throwable {
        Optional<Marker> earlier = run.claimed.number("failures") > 0 ? table.read() : Optional.empty();
        Marker marker = earlier.isPresent() ? earlier.get() : attempt(work);
        table.sweepIfDue();
        if (marker.isRefusal()) {
            throw new StepRefusedException(marker.value());
        }
        return decode(marker.value());
    }

    private static String encode(Map<String, Object> report) {
        boolean hasChoice = report.size() > 1;
        return (hasChoice ? CHOICE : "") + new String(Json.write(hasChoice ? report : report.get("result")), UTF_8);
    }

    private Map<String, Object> decode(String value) throws IOException {
        var report = new LinkedHashMap<String, Object>();
        if (!value.startsWith(CHOICE)) {
            report.put("result", Json.parseValue(value));
        } else if (Json.parseValue(value.substring(CHOICE.length())) instanceof Map<?, ?> fields) {
            fields.forEach((name, field) -> report.put((String) name, field));
        } else {
            throw new IOException("the choice in the step's marker is no JSON object");
        }
        return report;
    }

    private Marker attempt(Supplier<Map<String, Object>> work) throws Throwable {
        try {
            if (local.fields().get("close") instanceof String reason) {
                throw new StepRefusedException(reason);
            }
            return commit(() -> new Marker(false, encode(work.get())));
        } catch (Throwable e) {
            // The application's code may have set the flag, and a pool would then lend nothing.
            var _ = Thread.interrupted();
            var failure = new AttemptFailure(e);
            if (run.transaction().filter(Transaction::isCommitted).isPresent()) {
                Log.warn(run + " is committed, in spite of an exception", failure.error());
            } else if (failure.isRefusal() && local.is("refusal_undoes", true)) {
                return refuse(failure.reason());
            }
            return readOrThrow(e);
        }
    }

    /** After this marker, a paused attempt can no longer commit behind the compensations. */
    private Marker refuse(String reason) throws Throwable {
        try {
            return commit(() -> new Marker(true, reason));
        } catch (Exception e) {
            return readOrThrow(new IllegalStateException("cannot record the refusal: " + reason, e));
        }
    }

    /** Another attempt may have committed, and so caused the failure. */
    private Marker readOrThrow(Throwable failure) throws Throwable {
        Optional<Marker> marker;
        try {
            marker = table.read();
        } catch (SQLException | RuntimeException e) {
            Throwable first = new AttemptFailure(failure).error();
            throw new SQLException("cannot read the marker after \"" + Log.describe(first) + "\"", e);
        }
        return marker.orElseThrow(() -> failure);
    }

    /** Runs the work in a transaction, and commits that with the marker which the work has returned. */
    private Marker commit(Supplier<Marker> work) throws Exception {
        var committed = new AtomicReference<Marker>();
        runner.transact(run, transaction -> {
            transaction.beginLocalStep();
            try {
                table.enter();
            } catch (SQLException e) {
                throw new AttemptFailure.Thrown(e);
            }
            if (!transaction.hasBranch()) {
                throw new IllegalStateException("the data source of a local step must join JTA transactions: give it"
                        + " one of the Spring Boot starter, or a JTA pool over the result of Triumvir.wrap");
            }
            Marker marker;
            try {
                marker = work.get();
            } catch (RuntimeException | Error e) {
                if (transaction.hasLeaked()) {
                    throw new AttemptFailure.Thrown(new Failures.Leak().initCause(e));
                }
                throw e;
            }
            transaction.endLocalStep(link -> table.insert(link, marker));
            committed.set(marker);
        });
        return committed.get();
    }
}
