package dev.triumvir.xa.internal.cluster;

import dev.triumvir.xa.Outcome;
import dev.triumvir.xa.TriumvirException;
import dev.triumvir.xa.internal.cluster.HttpConnection.Response;
import dev.triumvir.xa.internal.support.Log;
import dev.triumvir.xa.internal.support.Settings;
import dev.triumvir.xa.internal.support.Worker;
import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.UUID;
import java.util.concurrent.atomic.AtomicReference;

/** The calls to the cluster, and what their answers mean. */
public final class Cluster {
    /** So many ids fit into one request. */
    public static final int IDS_MAX = 1000;

    private static final String EXPIRED = "TV0004";
    private static final long SILENCE_POLL_MILLIS = 20;

    /**
     * What the cluster says about a commit request. The message is empty after a commit.
     *
     * @param next the saga's next attempt. It is empty unless the request has claimed and got one
     * @param reason the cluster's word for its refusal, or null
     */
    public record Decision(
            Outcome outcome, String message, boolean isTransient, boolean isMalformed, Json next, String reason) {
        Decision because(Json problem) {
            return new Decision(outcome, message, isTransient, isMalformed, next, problem.optionalText("reason").orElse(null));
        }

        /** The error for a transaction that is not known to be committed. Its message begins with the prefix. */
        public TriumvirException error(Outcome told, String prefix, String id) {
            return new TriumvirException(prefix + message, id, told, isTransient, null, reason);
        }

        static Decision committed(Json next) {
            return new Decision(Outcome.COMMITTED, "", false, false, next, null);
        }

        static Decision rolledBack(String message, boolean isTransient) {
            return new Decision(Outcome.ROLLED_BACK, message, isTransient, false, Json.EMPTY, null);
        }

        static Decision malformed(String message) {
            return new Decision(Outcome.ROLLED_BACK, message, false, true, Json.EMPTY, null);
        }

        static Decision unknown(String message) {
            return new Decision(Outcome.UNKNOWN, message, false, false, Json.EMPTY, null);
        }
    }

    /** The cluster refuses the caller: its token has expired, it is revoked, or it lacks a permission. */
    static final class Denied extends IOException {
        private static final long serialVersionUID = 1;

        private Denied(String message) {
            super(message);
        }
    }

    private final Replicas replicas;
    private final Settings settings;
    private final AtomicReference<String> silence = new AtomicReference<>();
    /** Whether recovery calls the leader regularly. Then an answer that needs no leader does not end a silence. */
    private volatile boolean isWatched;

    private volatile boolean isClosing;
    private volatile Runnable whenIdExpires = () -> {};
    private volatile Runnable whenDenied = () -> {};

    public Cluster(Replicas replicas, Settings settings) {
        this.replicas = replicas;
        this.settings = settings;
    }

    /** Why the last call got no answer, unless a later one has got one. */
    public Optional<String> silence() {
        return Optional.ofNullable(silence.get());
    }

    /** Waits until a call of recovery is answered, at most for the commit timeout. Returns the silence if none is. */
    public Optional<String> awaitEndOfSilence() {
        long deadline = System.nanoTime() + settings.commitTimeout().toNanos();
        while (silence.get() != null && System.nanoTime() - deadline < 0) {
            Worker.sleep(SILENCE_POLL_MILLIS);
        }
        return silence();
    }

    /** {@code step} is null unless the id is bound to a saga. */
    public Decision commit(
            String id, Collection<String> outside, Collection<Map<String, Object>> parts, Map<String, Object> step) {
        var body = new LinkedHashMap<String, Object>();
        if (!outside.isEmpty()) {
            body.put("outside", outside);
        }
        if (step != null) {
            body.put("step", step);
        }
        if (!parts.isEmpty() || outside.isEmpty()) {
            body.put("parts", parts);
        }
        String traceparent = Traces.parent(settings.traceparent());
        var exchange = new Exchange(replicas, "/v1/transactions/" + id + "/commit", body, "results", traceparent);
        Response response;
        try {
            response = send(exchange, false);
        } catch (IOException e) {
            return exchange.isInDoubt() ? Decision.unknown(e.getMessage()) : Decision.rolledBack(e.getMessage(), true);
        }
        if (response.status() < 300) {
            return Decision.committed(response.document().object("next"));
        }
        return refused(id, !outside.isEmpty(), exchange, response).because(response.document());
    }

    private Decision refused(String id, boolean hasOutside, Exchange exchange, Response response) {
        String message = Exchange.explain(response.document());
        if (response.document().is("code", EXPIRED)) {
            whenIdExpires.run();
            // Only this request can commit the id, and the cluster keeps a commit until it is confirmed.
            if (hasOutside && !exchange.wasInDoubt()) {
                return Decision.rolledBack("the id is too old, or from before a restore of the cluster", true);
            }
        }
        boolean isBadResult = response.document().is("reason", "bad-result");
        if ((isBadResult || response.document().is("code", SagaCalls.MALFORMED)) && !exchange.isInDoubt()) {
            return Decision.malformed(message);
        }
        boolean isDown = response.document().is("code", Exchange.PARTICIPANT_DOWN);
        if (response.status() == 409 || !exchange.isInDoubt()) {
            return Decision.rolledBack(message, isDown || response.document().is("retry", "new-transaction"));
        }
        // An earlier attempt may still be on its way.
        return isDown ? abort(id, message) : Decision.unknown(message);
    }

    /** Aborts a transaction unless it is committed. */
    public Decision abort(String id, String message) {
        return sendAbort(id, Map.of(), message);
    }

    /** The same for an attempt. The body says why. */
    public Decision abortStep(String id, Map<String, Object> body) {
        return sendAbort(id, body, "");
    }

    private Decision sendAbort(String id, Object body, String message) {
        try {
            Response response =
                    send(new Exchange(replicas, "/v1/transactions/" + id + "/abort", body, "outcome", null), false);
            return switch (response.status()) {
                case 200 -> Decision.rolledBack(message, true);
                case 409 -> Decision.committed(Json.EMPTY);
                default -> Decision.unknown(Exchange.explain(response.document()));
            };
        } catch (IOException e) {
            return Decision.unknown(e.getMessage());
        }
    }

    /** The cluster's id and time. Any replica knows them, also without a leader. */
    public Json describe() throws IOException {
        Response response;
        try {
            response = new Exchange(replicas, "/v1/cluster", null, "time_millis", null)
                    .run(settings.commitTimeout(), () -> isClosing);
        } catch (IOException e) {
            throw silent(e);
        }
        if (!isWatched) {
            answered();
        }
        return success(response);
    }

    /** The task runs before {@link #commit} returns for an id that has expired. */
    public void whenIdExpires(Runnable task) {
        whenIdExpires = task;
    }

    /** The task runs when the cluster refuses the caller, except in {@link #describe}. */
    public void whenDenied(Runnable task) {
        whenDenied = task;
    }

    /** Says that all branches of these transactions at the resource have ended. {@code otherwise} may be null. */
    public void confirm(String resource, List<String> ids, boolean absent, String otherwise) throws IOException {
        for (int from = 0; from < ids.size(); from += IDS_MAX) {
            var body = new HashMap<String, Object>();
            body.put("ids", ids.subList(from, Math.min(ids.size(), from + IDS_MAX)));
            body.put("absent", absent);
            body.put("otherwise", otherwise);
            call(resource, "confirm", body, null);
        }
    }

    /** Asks for the verdicts, by id. The cluster aborts what has no record. */
    public Json resolve(String resource, List<String> ids) throws IOException {
        return call(resource, "resolve", Map.of("ids", ids, "decide", true), "verdicts")
                .object("verdicts");
    }

    /** Tells the console about a scan. {@code error} may be null. */
    public void report(String resource, String error, List<Map<String, String>> stuck) throws IOException {
        isWatched = true;
        var scan = new HashMap<String, Object>();
        scan.put("instance", settings.instanceName());
        scan.put("error", error);
        scan.put("stuck", stuck);
        call(resource, "resolve", Map.of("ids", List.of(), "decide", false, "scan", scan), "verdicts");
    }

    /** Tells operators and adapters whose resource this is, and where. */
    public void introduce(String resource, String server, Optional<String> identity) {
        var body = new HashMap<String, Object>();
        body.put("application", Log.clean(settings.applicationName()));
        body.put("server", server);
        identity.ifPresent(text -> body.put("identity", text));
        body.put("delay_millis", settings.recoveryDelay().toMillis());
        var exchange = new Exchange(replicas, "PUT", "/v1/outside/" + resource, body, null, null);
        Log.quietly(() -> exchange.offer(settings.commitTimeout(), 0));
    }

    /** Asks one replica for a turn, once. The answer is empty after a refusal. */
    public Json takeTurn(UUID id, Map<String, Object> body, long waitMillis) throws IOException {
        var exchange = new Exchange(replicas, "PUT", "/v1/turns/" + id, body, null, null);
        return exchange.offer(settings.commitTimeout(), waitMillis);
    }

    /** If the request fails, the turn lapses. */
    public void endTurn(UUID id) {
        var exchange = new Exchange(replicas, "DELETE", "/v1/turns/" + id, null, null, null);
        Log.quietly(() -> exchange.offer(settings.commitTimeout(), 0));
    }

    /** The committed transactions that the resource has not confirmed. */
    public List<String> owed(String resource) throws IOException {
        var ids = new ArrayList<String>();
        Json page;
        do {
            String after = ids.isEmpty() ? "" : "&after=" + ids.get(ids.size() - 1);
            page = call(resource, "owed?limit=" + IDS_MAX + after, null, "ids");
            page.list("ids").forEach(id -> ids.add(Ids.checked(String.valueOf(id))));
        } while (page.is("more", true) && !page.list("ids").isEmpty());
        return ids;
    }

    /** From now on, calls in the background ask each replica only once. */
    public void beginToClose() {
        isClosing = true;
    }

    public void close() {
        replicas.close();
    }

    private Json call(String resource, String call, Object body, String sign) throws IOException {
        return success(send(new Exchange(replicas, "/v1/outside/" + resource + "/" + call, body, sign, null), true));
    }

    private Response send(Exchange exchange, boolean isBackground) throws IOException {
        Duration timeout = settings.commitTimeout();
        try {
            Response response = exchange.run(timeout, () -> isBackground && isClosing);
            answered();
            if (response.isDenial()) {
                whenDenied.run();
            }
            return response;
        } catch (IOException e) {
            throw silent(e);
        }
    }

    private static Json success(Response response) throws IOException {
        if (response.status() != 200) {
            String message = "the cluster refuses: " + Exchange.explain(response.document());
            throw response.isDenial() ? new Denied(message) : new IOException(message);
        }
        return response.document();
    }

    private void answered() {
        if (silence.get() != null && silence.getAndSet(null) != null) {
            Log.info("the cluster answers again");
        }
    }

    private IOException silent(IOException error) {
        if (silence.getAndSet(error.getMessage()) == null && !isClosing) {
            Log.warn("the cluster does not answer: " + error.getMessage());
        }
        return error;
    }
}
