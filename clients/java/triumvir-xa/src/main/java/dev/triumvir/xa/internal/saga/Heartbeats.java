package dev.triumvir.xa.internal.saga;

import dev.triumvir.xa.AttemptStoppedException;
import dev.triumvir.xa.SagaException;
import dev.triumvir.xa.internal.cluster.Json;
import dev.triumvir.xa.internal.cluster.SagaCalls;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;

/** The heartbeats of one attempt at a call. */
public final class Heartbeats {
    private static final long INTERVAL_MILLIS_MAX = 1000;

    private final Run run;
    private final Leases leases;
    private final BooleanSupplier isStopping;
    /** It keeps the progress of a heartbeat that was dropped, for the next one or for {@link #flush}. */
    private final Map<String, Object> body = new HashMap<>();

    private long number;
    private long quietUntil = System.nanoTime();
    /** Why the saga is to be undone. Null until an answer says so. */
    private volatile String cancelled;

    private volatile boolean hasBegun;
    private volatile boolean isHandedBack;

    Heartbeats(Run run, Leases leases, BooleanSupplier isStopping) {
        this.run = run;
        this.leases = leases;
        this.isStopping = isStopping;
    }

    /** Sends these fields, unless the last heartbeat was a moment ago. Throws if the call must stop. */
    public synchronized void beat(Map<String, Object> fields) {
        body.putAll(fields);
        hasBegun = true;
        if (cancelled == null && !isHandedBack && !run.isAbandoned() && System.nanoTime() - quietUntil >= 0) {
            send();
        }
        if (run.isAbandoned()) {
            throw new AttemptStoppedException(run + " has run out of time, or the cluster has taken it back", false);
        } else if (cancelled != null) {
            throw new AttemptStoppedException(run + " must stop, because its saga is to be undone: " + cancelled, true);
        } else if (isStopping.getAsBoolean()) {
            isHandedBack = true;
            throw new AttemptStoppedException(run + " must stop, because its worker is stopping", false);
        }
    }

    /** Sends the progress of a heartbeat that was dropped. Its answer does not change how the attempt ends. */
    public synchronized void flush() {
        if (body.containsKey("progress") && !run.isAbandoned()) {
            leases.lastHeartbeat(nextRequest());
        }
    }

    public boolean isCancelled() {
        return cancelled != null;
    }

    /** Whether a heartbeat has told the call that its worker is stopping. */
    public boolean isHandedBack() {
        return isHandedBack;
    }

    /** The object {@code later} of the abort. It has the latest progress, because {@link #flush} can fail. */
    public synchronized Map<String, Object> handBack() {
        var later = new HashMap<String, Object>(body);
        later.put("after_millis", 0);
        return later;
    }

    boolean hasBegun() {
        return hasBegun;
    }

    private void send() {
        try {
            Json answer = leases.heartbeat(run, nextRequest());
            body.clear();
            if (answer.fields().get("cancelled") instanceof String reason) {
                cancelled = reason;
            }
        } catch (SagaException e) {
            // The renewal of the lease logs an outage, and refused credentials.
            if (e.code().isPresent() && !SagaCalls.isDenied(e)) {
                throw e;
            }
        }
        long millis = Math.min(INTERVAL_MILLIS_MAX, run.claimed.number("timeout_millis") / 4);
        quietUntil = System.nanoTime() + TimeUnit.MILLISECONDS.toNanos(millis);
    }

    /** By its number, the cluster ignores the progress of a request that a later one has overtaken. */
    private Map<String, Object> nextRequest() {
        var request = new HashMap<String, Object>(body);
        request.put("attempt", run.id);
        request.put("number", ++number);
        return request;
    }
}
