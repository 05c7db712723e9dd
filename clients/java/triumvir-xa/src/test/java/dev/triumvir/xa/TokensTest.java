package dev.triumvir.xa;

import static dev.triumvir.xa.Outcome.COMMITTED;
import static dev.triumvir.xa.Outcome.ROLLED_BACK;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatIllegalArgumentException;

import dev.triumvir.junit.LocalCluster;
import dev.triumvir.junit.internal.Await;
import dev.triumvir.xa.internal.cluster.Token;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.security.KeyPair;
import java.security.KeyPairGenerator;
import java.security.Signature;
import java.security.interfaces.RSAPublicKey;
import java.time.Duration;
import java.time.Instant;
import java.util.Arrays;
import java.util.Base64;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import java.util.logging.LogRecord;
import javax.transaction.xa.XAException;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Tokens and certificates that change while an instance runs, with a real replica that trusts the test's issuer. */
class TokensTest extends SagaScenario {
    private static final int VALID = 3600;
    private static final int EXPIRED = -3600;

    private static KeyPair issuer;
    private static LocalCluster cluster;

    @TempDir
    Path directory;

    @BeforeAll
    static void startCluster(@TempDir Path files) throws Exception {
        var generator = KeyPairGenerator.getInstance("RSA");
        generator.initialize(2048);
        issuer = generator.generateKeyPair();
        byte[] signed = ((RSAPublicKey) issuer.getPublic()).getModulus().toByteArray();
        String modulus = encoded(Arrays.copyOfRange(signed, 1, signed.length));
        Path keys = Files.writeString(
                files.resolve("keys.json"),
                "{\"keys\":[{\"kty\":\"RSA\",\"kid\":\"1\",\"e\":\"AQAB\",\"n\":\"" + modulus + "\"}]}");
        String settings =
                """
                [issuer.test]
                url = "https://issuer.test"
                audience = "triumvir"
                keys_file = '%s'

                [[issuer.test.rule]]
                claims = { sub = "web" }
                role = "client"
                """.formatted(keys);
        Path config = Files.writeString(files.resolve("server.toml"), settings);
        cluster = LocalCluster.builder().tls().flags("--config", config.toString()).build();
        cluster.start();
    }

    @AfterAll
    static void stopCluster() {
        cluster.close();
    }

    @BeforeEach
    void writeCredentials() throws Exception {
        Files.copy(cluster.tls().resolve("ca.crt"), directory.resolve("ca.crt"));
        writeToken(VALID);
    }

    private static String encoded(byte[] data) {
        return Base64.getUrlEncoder().withoutPadding().encodeToString(data);
    }

    /** As some editors save it. */
    private String writeToken(int seconds) throws Exception {
        String claims = """
                {"iss": "https://issuer.test", "aud": "triumvir", "sub": "web", "exp": %d, "jti": "%s"}"""
                .formatted(Instant.now().getEpochSecond() + seconds, UUID.randomUUID());
        String text =
                encoded("{\"alg\":\"RS256\",\"kid\":\"1\"}".getBytes(UTF_8)) + "." + encoded(claims.getBytes(UTF_8));
        var signature = Signature.getInstance("SHA256withRSA");
        signature.initSign(issuer.getPrivate());
        signature.update(text.getBytes(UTF_8));
        String token = text + "." + encoded(signature.sign());
        Files.writeString(directory.resolve("token"), "\uFEFF " + token + "\r\n");
        return token;
    }

    private void copyCertificate(Path from) throws Exception {
        for (String file : List.of("tls.crt", "tls.key")) {
            Files.copy(from.resolve(file), directory.resolve(file), StandardCopyOption.REPLACE_EXISTING);
        }
    }

    private static Outcome commit(Session... sessions) throws Exception {
        return put(UUID.randomUUID().toString(), sessions).outcome();
    }

    private static TriumvirException awaitRefusal(Session... sessions) {
        var told = new AtomicReference<Told>();
        Await.until("a refusal", () -> {
            told.set(put(UUID.randomUUID().toString(), sessions));
            return told.get().outcome() != COMMITTED;
        });
        assertThat(told.get().outcome()).isEqualTo(ROLLED_BACK);
        return told.get().reason();
    }

    private static void awaitError(Triumvir instance, String text) {
        Await.until(text, () -> instance.status().clusterError().orElse("").contains(text));
    }

    @Test
    void aTokenRotatesAndAnExpiredOneIsRefused() throws Exception {
        Triumvir instance = start(owner(cluster.replicas()).tls(directory));
        Session[] both = {connect(instance, orders()), connect(instance, stock())};
        assertThat(commit(both)).isEqualTo(COMMITTED);

        String expired = writeToken(EXPIRED);
        assertThat(awaitRefusal(both)).hasMessageContaining("expired").hasMessageNotContaining(expired);
        assertThat(orders().prepared()).isEmpty();
        awaitError(instance, "expired");

        // The refusal makes it read the file at once.
        writeToken(VALID);
        assertThat(commit(both)).isEqualTo(COMMITTED);
        awaitHealthy(instance);
    }

    @Test
    void theLastGoodTokenOutlastsARewrite() throws Exception {
        List<LogRecord> logged = logged();
        Path file = Files.move(directory.resolve("token"), directory.resolve(kind()));
        Triumvir instance = start(owner(cluster.replicas()).tls(directory).tokenFile(file));
        Saga saga = instance.saga(kind()).build();

        Files.writeString(file, "");

        Await.until("the warning", () -> saga.find("1").isEmpty() && !logged.isEmpty());
        assertThat(logged).singleElement().extracting(LogRecord::getMessage).asString().contains(file + " is empty");
    }

    @Test
    void recoveryGoesOnAfterANewToken() throws Exception {
        Triumvir dead = start(owner(cluster.replicas()).tls(directory));
        put("a", connect(dead, orders(), new Faults().fail("commit", XAException.XAER_RMFAIL)), connect(dead, stock()));
        Triumvir survivor = start(survivor(cluster.replicas()).tls(directory));
        awaitHealthy(survivor);
        writeToken(EXPIRED);
        Await.until("the refusal", () -> isRefused(survivor.saga(kind()).build()));

        wrap(survivor, orders());
        Await.until("the error", () -> status(survivor, orders().name()).error().orElse("").contains("expired"));
        assertThat(orders().prepared()).hasSize(1);

        writeToken(VALID);
        Await.until("recovery", () -> orders().prepared().isEmpty());
        assertThat(orders().items()).containsExactly("a");
    }

    private static boolean isRefused(Saga saga) {
        try {
            return saga.find("none").isPresent();
        } catch (SagaException e) {
            return e.code().orElse("").equals("TV0053");
        }
    }

    @Test
    void aWorkerAndAWaitGoOnAfterANewToken() throws Exception {
        List<LogRecord> logged = logged();
        var calls = new AtomicInteger();
        var beats = new AtomicInteger();
        CountDownLatch mayEnd = gate();
        Triumvir instance = start(owner(cluster.replicas()).tls(directory));
        Saga saga = work(instance.saga(kind())
                .lease(LONG)
                .call("encode", attempt -> {
                    calls.incrementAndGet();
                    while (!mayEnd.await(10, TimeUnit.MILLISECONDS)) {
                        attempt.heartbeat();
                        beats.incrementAndGet();
                    }
                })
                .timeout(LONG));
        saga.start("1", null);
        var end = new FutureTask<>(() -> saga.await("1", LONG));
        var waiter = new Thread(end);
        waiter.start();
        Await.until("the call", () -> calls.get() > 0);

        writeToken(EXPIRED);
        Await.until("the refusal", () -> isRefused(saga) && !logged.isEmpty());
        Await.until("the wait to pause", () -> waiter.getState() == Thread.State.TIMED_WAITING || end.isDone());
        // At least one in a hundred is sent.
        int enough = beats.get() + 110;
        Await.until("a heartbeat", () -> beats.get() > enough || !logged.stream().allMatch(TokensTest::isRetry));
        writeToken(VALID);
        mayEnd.countDown();

        assertThat(end.get().state()).isEqualTo(SagaStatus.State.DONE);
        assertThat(calls).hasValue(1);
        assertThat(run(saga, "2").state()).isEqualTo(SagaStatus.State.DONE);
        assertThat(logged).filteredOn(TokensTest::isRetry).hasSizeBetween(1, 2);
    }

    private static boolean isRetry(LogRecord logged) {
        return logged.getMessage().matches("(?s).*keep trying.*expired.*");
    }

    @Test
    void openConnectionsDoNotKeepAReplacedOrRevokedCertificate() throws Exception {
        copyCertificate(cluster.issue("first" + number));
        Triumvir instance = start(owner(cluster.replicas()).tls(directory));
        Session[] both = {connect(instance, orders()), connect(instance, stock())};
        assertThat(commit(both)).isEqualTo(COMMITTED);

        cluster.run("access", "revoke", "--certificate", directory.toString(), "--because", "a test");
        assertThat(awaitRefusal(both)).hasMessageContaining("TV0053");
        awaitError(instance, "TV0053");
        copyCertificate(cluster.issue("second" + number));
        assertThat(commit(both)).isEqualTo(COMMITTED);
        awaitHealthy(instance);

        copyCertificate(cluster.issue("third" + number + "=" + orders().name()));
        assertThat(awaitRefusal(both)).hasMessageContaining(stock().name());
    }

    @Test
    void aNamedTokenReplacesTheCertificate() throws Exception {
        writeToken(EXPIRED);
        Triumvir.Builder settings = owner(cluster.replicas()).tokenFile(directory.resolve("token"));

        awaitError(start(settings.tls(cluster.tls())), "expired");
        // The JVM does not know the cluster's CA.
        awaitError(start(settings.tls(null).commitTimeout(Duration.ofSeconds(2))), "PKIX");
    }

    @Test
    void wrongSettingsAreNamedAtTheStart() throws Exception {
        assertThatIllegalArgumentException()
                .isThrownBy(owner("a:1,http://b:2").tls(directory)::build)
                .withMessageContaining("http://b:2: a token is never sent in clear text");
        Path file = directory.resolve("own");
        Triumvir.Builder settings = owner(cluster.replicas()).tokenFile(file);
        assertThatIllegalArgumentException().isThrownBy(settings::build).withMessageContaining(file.toString());
        for (String content : List.of(" \n", "secret\nx: y", "secret\u00e9", "secret".repeat(20_000))) {
            Files.writeString(file, content);
            assertThatIllegalArgumentException()
                    .isThrownBy(settings::build)
                    .withMessageContaining(file.toString())
                    .withMessageNotContaining("secret");
        }
    }

    @Test
    void theVariableIsTheDefaultExceptForALocalCluster() {
        List<String> other = List.of("tv1:7501");
        assertThat(Token.file(null, "named", other)).isEqualTo(Path.of("named"));
        assertThat(Token.file(null, "", other)).isNull();
        assertThat(Token.file(Path.of("own"), "named", cluster.addresses())).isEqualTo(Path.of("own"));
        assertThat(Token.file(null, "named", cluster.addresses())).isNull();
        assertThat(Token.file(Path.of("named"), "named", cluster.addresses())).isNull();
    }
}
