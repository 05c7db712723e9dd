package dev.triumvir.xa.internal.cluster;

import dev.triumvir.xa.internal.cluster.Credentials.Access;
import dev.triumvir.xa.internal.cluster.HttpConnection.Response;
import dev.triumvir.xa.internal.cluster.Replicas.Replica;
import dev.triumvir.xa.internal.support.Log;
import dev.triumvir.xa.internal.support.Worker;
import java.io.IOException;
import java.time.Duration;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;

/**
 * One request. It goes to one replica after another until the answer is final. That is safe: all calls are idempotent.
 */
final class Exchange {
    /** The code of the error that a participant is down. Nobody waits for it with locks. */
    static final String PARTICIPANT_DOWN = "TV0057";

    private static final long PAUSE_MILLIS_MIN = 20;
    private static final long PAUSE_MILLIS_MAX = 400;
    /** One replica gets this share of the time, so that one that hangs leaves time for the others. */
    private static final int SHARES = 4;

    private final Replicas replicas;
    private final String method;
    private final String path;
    private final byte[] body;
    private final String sign;
    private final String traceparent;
    private int waitMillis;
    private boolean isInDoubt;
    private boolean wasInDoubt;

    /**
     * A GET if the body is null, else a POST.
     *
     * @param sign a field that tells a replica's success from that of a gateway, or null
     */
    Exchange(Replicas replicas, String path, Object body, String sign, String traceparent) {
        this(replicas, body == null ? "GET" : "POST", path, body, sign, traceparent);
    }

    /** Except in a GET and a DELETE, a body that is null is sent as JSON. */
    Exchange(Replicas replicas, String method, String path, Object body, String sign, String traceparent) {
        this.replicas = replicas;
        this.method = method;
        this.path = path;
        this.body = method.equals("GET") || method.equals("DELETE") ? null : Json.write(body);
        this.sign = sign;
        this.traceparent = traceparent;
    }

    /** Makes it a long poll: each replica gets so much more time. */
    Exchange waiting(int millis) {
        waitMillis = millis;
        return this;
    }

    /** Whether the request may have been applied. A refusal says nothing about the attempts before it. */
    boolean isInDoubt() {
        return isInDoubt;
    }

    /** Whether an attempt before the last one may have been applied. */
    boolean wasInDoubt() {
        return wasInDoubt;
    }

    /**
     * Returns a replica's final answer, which may be an error. An interrupt does not end the wait.
     *
     * @param isCancelled asked after each round over all replicas
     * @throws IOException if there is no such answer in time
     */
    Response run(Duration timeout, BooleanSupplier isCancelled) throws IOException {
        long deadline = System.nanoTime() + timeout.toNanos();
        long share = timeout.toNanos() / SHARES;
        long pause = PAUSE_MILLIS_MIN;
        String failure = null;
        for (int attempts = 1; ; attempts++) {
            Replica replica = replicas.current();
            try {
                // The last attempt may pass the deadline a little: cut short, it would put the outcome in doubt.
                long nanos = Math.max(share / SHARES, Math.min(share, deadline - System.nanoTime()));
                Response response = attempt(replica, (int) Math.max(1, TimeUnit.NANOSECONDS.toMillis(nanos)));
                Json document = response.document();
                if (!document.is("retry", "same-request") || document.is("code", PARTICIPANT_DOWN)) {
                    if (document.is("leader", false)) {
                        replicas.seekLeader(replica);
                    }
                    return response;
                }
                failure = replica + ": " + explain(document);
            } catch (IOException e) {
                replica.wasSilent();
                boolean wasReached = !(e instanceof HttpConnection.Unreachable);
                if (wasReached) {
                    replicas.doubtPorts();
                }
                if (failure == null || wasReached || !replicas.isGuess(replica)) {
                    failure = replica + ": " + Log.describe(e);
                }
            }
            replicas.leave(replica);
            boolean endsRound = attempts % replicas.count() == 0;
            if (endsRound && !isCancelled.getAsBoolean()) {
                Worker.sleep(ThreadLocalRandom.current().nextLong(pause / 2, pause));
                pause = Math.min(2 * pause, PAUSE_MILLIS_MAX);
            }
            if (System.nanoTime() - deadline >= 0 || (endsRound && isCancelled.getAsBoolean())) {
                throw new IOException("no replica could answer in time; the last was " + failure + replicas.hint());
            }
        }
    }

    /** Sends the request to one replica, once. No answer and no failure says anything about that replica. */
    Json offer(Duration timeout, long extraMillis) throws IOException {
        int millis = (int) Math.max(1, timeout.toMillis() / SHARES + extraMillis);
        Replica replica = replicas.current();
        Access access = replicas.credentials().current();
        HttpConnection connection = replica.borrow(access.tls(), millis);
        boolean isAccepted = false;
        try {
            Response response = connection.send(method, path, body, null, access.token(), millis);
            isAccepted = response.status() < 300;
            return isAccepted && response.document() != null ? response.document() : Json.EMPTY;
        } finally {
            if (isAccepted) {
                replica.giveBack(connection);
            } else {
                // The replica may close it, because it has not read the body.
                connection.close();
            }
        }
    }

    /** After a refusal of the caller, it sends the request once more if the credentials have changed. */
    private Response attempt(Replica replica, int timeoutMillis) throws IOException {
        Access used = replicas.credentials().current();
        Response response = attempt(replica, used, timeoutMillis);
        Access fresh = response.isDenial() ? replicas.credentials().reread() : used;
        return fresh.equals(used) ? response : attempt(replica, fresh, timeoutMillis);
    }

    private Response attempt(Replica replica, Access access, int timeoutMillis) throws IOException {
        HttpConnection connection = replica.borrow(access.tls(), timeoutMillis);
        wasInDoubt = isInDoubt;
        // A replica that crashes, or a gateway with an answer of its own, may have forwarded the request.
        isInDoubt = true;
        Response response;
        try {
            String target = waitMillis == 0 ? path : path + "?wait=" + waitMillis + "ms";
            response = connection.send(method, target, body, traceparent, access.token(), timeoutMillis + waitMillis);
        } finally {
            replica.giveBack(connection);
        }
        int status = response.status();
        Json document = response.document();
        String expected = status < 300 ? sign : "retry";
        if (document != null && (expected == null || document.has(expected))) {
            replicas.answered(replica);
            isInDoubt = wasInDoubt || !document.is("applied", "not-applied");
            return response;
        }
        throw new IOException(
                "status " + status + " without a document of Triumvir: is this the HTTP port of a replica?");
    }

    /** The message of an error: what has happened, and what to do. */
    static String explain(Json problem) {
        return "%s: %s (%s). Next: %s"
                .formatted(problem.text("title"), problem.text("detail"), problem.text("code"), problem.text("next"));
    }
}
