import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.KeyStore;
import java.security.cert.Certificate;
import java.security.cert.CertificateFactory;
import java.security.spec.PKCS8EncodedKeySpec;
import java.sql.SQLException;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Base64;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;

/**
 * Commits work in several databases, all of it or none, through Triumvir.
 *
 * <p>Copy this file into your service. It needs Java 17 and Jackson.
 */
public final class Triumvir {
    /** The first pause before a repetition, and the longest one, in milliseconds. */
    private static final long PAUSE = 50;

    private static final long PAUSE_MAX = 1000;

    private static final System.Logger LOG = System.getLogger("triumvir");

    /** A replica answers within 10 seconds. */
    private static final Duration ANSWER_TIMEOUT = Duration.ofSeconds(15);

    /**
     * Errors of PostgreSQL (SQLSTATE) after which the same work may succeed, such as a deadlock, a
     * lock timeout or a lost connection. The driver reports a missing password with 08004.
     */
    private static final String MAY_PASS = "(08(?!004)|40|53|55P03|57P0).*";

    private static final ObjectMapper JSON = new ObjectMapper();

    /**
     * By participant, `first` has the SQL that follows BEGIN, and `last` that which replaces COMMIT.
     * Between them, PostgreSQL refuses a stray COMMIT. `prepare` replaces COMMIT without this guard.
     */
    public record Transaction(
            String id, Map<String, String> prepare, Map<String, String> first, Map<String, String> last) {
        public Transaction(String id, Map<String, String> prepare) {
            this(id, prepare, Map.of(), Map.of());
        }
    }

    /** The application's work in all databases, up to PREPARE TRANSACTION. */
    public interface Work {
        void run(Transaction transaction) throws Exception;
    }

    /** Triumvir does not confirm the commit, and the same request would not help. */
    public static class Refused extends Exception {
        Refused(JsonNode answer) {
            super(answer.toString());
        }
    }

    /** The transaction is aborted. The same work may succeed in a new one. */
    public static final class Conflict extends Refused {
        Conflict(JsonNode answer) {
            super(answer);
        }
    }

    /**
     * The transaction may be committed: no answer came in time, or it leaves this open. Before you
     * do the same work again, ask {@link #abort} about the last id that your work was given.
     */
    public static final class Unknown extends Exception {
        Unknown(JsonNode answer) {
            super(answer.toString());
        }
    }

    /** How a transaction ended. Triumvir forgets that after an hour: then it is `EXPIRED`. */
    public enum Ended { ABORTED, COMMITTED, EXPIRED }

    private record Answer(int status, JsonNode body) {
        boolean asksFor(String retry) {
            return body.path("retry").asText().equals(retry);
        }

        boolean maybeApplied() {
            return !body.path("applied").asText().equals("not-applied");
        }
    }

    private final HttpClient http;
    private final String scheme;
    private final List<String> replicas;
    private final Duration patience;

    /**
     * @param replicas the HTTP addresses of all replicas, such as `127.0.0.1:7501`
     * @param credentials the folder with the certificate of this application, if the cluster is
     *     encrypted, else null
     * @param patience how long to repeat a call that fails
     */
    public Triumvir(List<String> replicas, Path credentials, Duration patience)
            throws IOException, GeneralSecurityException {
        this.replicas = Collections.synchronizedList(new ArrayList<>(replicas));
        this.patience = patience;
        this.scheme = credentials == null ? "http" : "https";
        var builder = HttpClient.newBuilder();
        this.http = (credentials == null ? builder : builder.sslContext(load(credentials))).build();
    }

    private static SSLContext load(Path credentials) throws IOException, GeneralSecurityException {
        String pem = Files.readString(credentials.resolve("tls.key"));
        byte[] key = Base64.getMimeDecoder().decode(pem.replaceAll("-----.*-----", ""));
        var factory = CertificateFactory.getInstance("X.509");
        Certificate[] own;
        Certificate authority;
        try (var file = Files.newInputStream(credentials.resolve("tls.crt"))) {
            own = factory.generateCertificates(file).toArray(new Certificate[0]);
        }
        try (var file = Files.newInputStream(credentials.resolve("ca.crt"))) {
            authority = factory.generateCertificate(file);
        }
        char[] password = {};
        var store = KeyStore.getInstance("PKCS12");
        store.load(null, password);
        var secret = KeyFactory.getInstance("EC").generatePrivate(new PKCS8EncodedKeySpec(key));
        store.setKeyEntry("own", secret, password, own);
        store.setCertificateEntry("authority", authority);
        var keys = KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
        keys.init(store, password);
        var trusted = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        trusted.init(store);
        var context = SSLContext.getInstance("TLS");
        context.init(keys.getKeyManagers(), trusted.getTrustManagers(), null);
        return context;
    }

    /**
     * Does the work and commits it at all participants, or at none. If a failure may pass, the work
     * is done again with a new transaction.
     *
     * @param others the parts of participants that do their work themselves, for example
     *     `Map.of("at", "events", "publish", List.of(Map.of("to", "orders.created", "data", 42)))`
     */
    public void transact(List<String> participants, Work work, Map<?, ?>... others)
            throws Exception {
        Instant giveUp = Instant.now().plus(patience);
        String firstAttempt = null;
        for (long pause = PAUSE; ; pause = Math.min(2 * pause, PAUSE_MAX)) {
            Transaction transaction = begin(participants);
            firstAttempt = firstAttempt == null ? transaction.id() : firstAttempt;
            try {
                work.run(transaction);
                commit(transaction.id(), participants, firstAttempt, others);
                return;
            } catch (Throwable error) {
                // This attempt is over. Tell the participants to undo their part.
                if (!(error instanceof Conflict || error instanceof Unknown)) {
                    undo(transaction.id(), participants, error);
                }
                if (!mayPass(error) || Instant.now().isAfter(giveUp)) {
                    throw error;
                }
                LOG.log(System.Logger.Level.WARNING, "doing the work again: " + error);
            }
            Thread.sleep(pause);
        }
    }

    private void undo(String id, List<String> participants, Throwable reason) throws Exception {
        try {
            abort(id, participants);
        } catch (Refused | Unknown failed) {
            // The participants then undo their part after 30 seconds.
            reason.addSuppressed(failed);
        }
    }

    private static boolean mayPass(Throwable error) {
        for (Throwable cause = error; cause != null; cause = cause.getCause()) {
            if (cause instanceof SQLException sql && sql.getSQLState() != null) {
                return sql.getSQLState().matches(MAY_PASS);
            }
        }
        return error instanceof Conflict;
    }

    /** Draws the id of a new transaction. */
    public Transaction begin(List<String> participants) throws Exception {
        Answer answer = post("", Map.of("participants", participants));
        if (answer.status() != 200) {
            throw new Refused(answer.body());
        }
        Map<String, String> prepare = new HashMap<>();
        Map<String, String> first = new HashMap<>();
        Map<String, String> last = new HashMap<>();
        for (JsonNode one : answer.body().get("participants")) {
            prepare.put(one.get("name").asText(), one.get("prepare").asText());
            first.put(one.get("name").asText(), script(one.path("first")));
            last.put(one.get("name").asText(), script(one.path("last")));
        }
        return new Transaction(answer.body().get("id").asText(), prepare, first, last);
    }

    private static String script(JsonNode statements) {
        var texts = new ArrayList<String>();
        statements.forEach(statement -> texts.add(statement.asText()));
        return String.join("; ", texts);
    }

    /**
     * Commits the prepared work at the participants, and the parts of the others.
     *
     * @param firstAttempt the id under which the same work was first tried
     */
    public void commit(
            String id, List<String> participants, String firstAttempt, Map<?, ?>... others)
            throws Exception {
        var parts = new ArrayList<Map<?, ?>>(List.of(others));
        participants.forEach(name -> parts.add(Map.of("at", name, "prepared", true)));
        var body = Map.of("parts", parts, "first_attempt", firstAttempt);
        Answer answer = post("/" + id + "/commit", body);
        // 409 means that the transaction is aborted.
        if (!List.of(200, 202, 409).contains(answer.status()) && answer.maybeApplied()) {
            throw new Unknown(answer.body());
        }
        if (answer.asksFor("new-transaction")) {
            throw new Conflict(answer.body());
        }
        if (answer.status() != 200 && answer.status() != 202) {
            throw new Refused(answer.body());
        }
    }

    /** Aborts a transaction unless it is committed, and says which of the two it is. */
    public Ended abort(String id, List<String> participants) throws Exception {
        Answer answer = post("/" + id + "/abort", Map.of("participants", participants));
        return switch (answer.status()) {
            case 200 -> Ended.ABORTED;
            case 409 -> Ended.COMMITTED;
            case 410 -> Ended.EXPIRED;
            default -> throw new Refused(answer.body());
        };
    }

    /**
     * Sends a request to one replica after another until the answer is final. That is safe: Triumvir
     * applies a request once, however often it is sent.
     */
    private Answer post(String path, Object body) throws Exception {
        boolean inDoubt = false;
        Instant giveUp = Instant.now().plus(patience);
        for (long pause = PAUSE; ; pause = Math.min(2 * pause, PAUSE_MAX)) {
            Answer answer;
            String replica = replicas.get(0);
            try {
                answer = post(replica, path, body);
            } catch (IOException error) {
                // A replica that has crashed may have forwarded the request before.
                var problem = Map.of("retry", "same-request", "detail", error.toString());
                answer = new Answer(0, JSON.valueToTree(problem));
            }
            // A refusal says nothing about the requests before it.
            if (inDoubt && answer.status() != 409 && answer.body() instanceof ObjectNode problem) {
                problem.put("applied", "unknown");
            }
            if (!answer.asksFor("same-request")) {
                return answer;
            }
            inDoubt = answer.maybeApplied();
            if (Instant.now().isAfter(giveUp)) {
                throw new Unknown(answer.body());
            }
            String detail = answer.body().path("detail").asText();
            String text = "asking another replica than " + replica + ": " + detail;
            LOG.log(System.Logger.Level.WARNING, text);
            Collections.rotate(replicas, -1);
            Thread.sleep(pause);
        }
    }

    private Answer post(String replica, String path, Object body)
            throws IOException, InterruptedException {
        var request =
                HttpRequest.newBuilder(URI.create(scheme + "://" + replica + "/v1/transactions" + path))
                        .timeout(ANSWER_TIMEOUT)
                        .header("Content-Type", "application/json")
                        .POST(HttpRequest.BodyPublishers.ofByteArray(JSON.writeValueAsBytes(body)))
                        .build();
        var response = http.send(request, HttpResponse.BodyHandlers.ofByteArray());
        return new Answer(response.statusCode(), JSON.readTree(response.body()));
    }
}
