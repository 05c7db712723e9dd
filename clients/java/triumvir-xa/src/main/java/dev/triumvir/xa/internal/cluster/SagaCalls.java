package dev.triumvir.xa.internal.cluster;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.triumvir.xa.SagaException;
import dev.triumvir.xa.internal.cluster.HttpConnection.Response;
import dev.triumvir.xa.internal.support.Log;
import dev.triumvir.xa.internal.support.Settings;
import java.io.IOException;
import java.net.URLEncoder;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.BooleanSupplier;
import java.util.regex.Pattern;

/** The calls about sagas. A healthy cluster can let them wait, so they neither begin nor end a silence. */
public final class SagaCalls {
    public static final String UNKNOWN_SAGA = "TV0063";

    /** Short, so that a worker that stops can wait for the answer. Closing the socket might lose an attempt. */
    public static final int POLL_MILLIS = 1000;

    static final String MALFORMED = "TV0012";

    private static final String DENIED = "TV0053";
    private static final Set<String> NOT_TAKEN = Set.of(UNKNOWN_SAGA, "TV0064", "TV0065");
    private static final Pattern WORD = Pattern.compile("\\w[\\w.-]{0,63}");
    private static final int KEY_BYTES_MAX = 200;

    private final Replicas replicas;
    private final Settings settings;
    private volatile Json markers;

    public SagaCalls(Replicas replicas, Settings settings) {
        this.replicas = replicas;
        this.settings = settings;
    }

    /** The same calls on other connections. Their short timeouts do not drive the other calls from the leader. */
    public SagaCalls apart() {
        return new SagaCalls(replicas.copy(), settings);
    }

    /** Only for the result of {@link #apart}. */
    public void close() {
        replicas.close();
    }

    /** Checks the name of a kind or a step. */
    public static String word(String what, String name) {
        if (name == null || !WORD.matcher(name).matches()) {
            throw new IllegalArgumentException(Log.clean("'" + name + "'") + " is not the name of " + what
                    + ", which has 1 to 64 letters, digits, '_', '.' and '-', and does not begin with '.' or '-'");
        }
        return name;
    }

    /** Whether the error says that a saga does not take a signal, and that no earlier try has delivered it. */
    public static boolean isNotTaken(Throwable error) {
        return error instanceof SagaException e && !e.isInDoubt() && NOT_TAKEN.contains(e.code().orElse(""));
    }

    /** Whether the cluster refuses the caller. New credentials may end that. */
    public static boolean isDenied(SagaException error) {
        return error.code().filter(DENIED::equals).isPresent();
    }

    /** The path of a saga. */
    public static String path(String kind, String key) {
        return "/v1/sagas/" + kind + "/" + encode(key(key));
    }

    /** Makes text fit for a path or a query. */
    public static String encode(String text) {
        return URLEncoder.encode(text, UTF_8).replace("+", "%20");
    }

    /** Checks the key of a saga. Half of a surrogate pair is refused: it would become '?', and name another saga. */
    public static String key(String key) {
        if (key == null
                || Set.of("", ".", "..").contains(key)
                || key.getBytes(UTF_8).length > KEY_BYTES_MAX
                || key.chars().anyMatch(Character::isISOControl)
                || !UTF_8.newEncoder().canEncode(key)) {
            throw new IllegalArgumentException(Log.clean("'" + key + "'") + " is not the key of a saga, which has 1 to "
                    + KEY_BYTES_MAX + " bytes of UTF-8 without control characters, and is not '.' or '..'");
        }
        return key;
    }

    /** A start, a signal or a cancel. Returns the saga. */
    public Json change(String method, String path, Object body) {
        String traceparent = Traces.parent(settings.traceparent());
        return send(new Exchange(replicas, method, path, body, "state", traceparent), true, () -> false);
    }

    /** One page of the sagas that this query selects. */
    public List<Json> list(String query) {
        var exchange = new Exchange(replicas, "/v1/sagas?" + query, null, "sagas", null);
        return send(exchange, false, () -> false).objects("sagas");
    }

    /** Returns the saga at its end, or after so long, or after one poll. */
    public Json describe(String path, long waitMillis, BooleanSupplier isCancelled) {
        int millis = (int) Math.max(0, Math.min(waitMillis, POLL_MILLIS));
        return send(new Exchange(replicas, path, null, "state", null).waiting(millis), false, isCancelled);
    }

    /** The answer has no {@code id} if nothing is due. */
    public Json claim(String kind, Object plan, BooleanSupplier isCancelled) {
        var exchange = new Exchange(replicas, "/v1/claims/" + kind, plan, "leader", null);
        return send(exchange.waiting(POLL_MILLIS), false, isCancelled);
    }

    /** Returns the ids of those that have ended, or were taken back. */
    public List<?> renew(String kind, List<String> attempts, Duration timeout, BooleanSupplier isCancelled) {
        String path = "/v1/claims/" + kind + "/renew";
        var exchange = new Exchange(replicas, path, Map.of("attempts", attempts), "lost", null);
        return send(exchange, timeout, false, isCancelled).list("lost");
    }

    /** The answer has the fields {@code lost}, {@code cancelled} and {@code timeout_millis}. */
    public Json heartbeat(String kind, Object body, Duration timeout, BooleanSupplier isCancelled) {
        var exchange = new Exchange(replicas, "/v1/claims/" + kind + "/heartbeat", body, "lost", null);
        return send(exchange, timeout, false, isCancelled);
    }

    /** The SQL of local steps, by the database's product. It asks the cluster once. */
    public Json markers() {
        if (markers == null) {
            markers = send(new Exchange(replicas, "/v1/markers", null, "postgres", null), false, () -> false);
        }
        return markers;
    }

    /** A request about {@code KIND} or {@code KIND/NAME}. Returns all schedules of that kind. */
    public List<Json> schedules(String method, String name, Object body) {
        var exchange = new Exchange(replicas, method, "/v1/schedules/" + name, body, "schedules", null);
        return send(exchange, !method.equals("GET"), () -> false).objects("schedules");
    }

    private Json send(Exchange exchange, boolean isChange, BooleanSupplier isCancelled) {
        return send(exchange, settings.commitTimeout(), isChange, isCancelled);
    }

    private Json send(Exchange exchange, Duration timeout, boolean isChange, BooleanSupplier isCancelled) {
        Response response;
        try {
            response = exchange.run(timeout, isCancelled);
        } catch (IOException e) {
            throw new SagaException(e.getMessage(), null, isChange && exchange.isInDoubt());
        }
        Json document = response.document();
        if (response.status() != 200) {
            String reason = document.optionalText("reason").orElse(null);
            throw new SagaException(
                    Exchange.explain(document), document.text("code"), reason, isChange && exchange.isInDoubt());
        }
        return document;
    }
}
