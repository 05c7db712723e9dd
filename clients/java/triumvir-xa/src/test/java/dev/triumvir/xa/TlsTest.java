package dev.triumvir.xa;

import static dev.triumvir.xa.Outcome.COMMITTED;
import static dev.triumvir.xa.Outcome.ROLLED_BACK;
import static java.nio.charset.StandardCharsets.UTF_8;
import static java.nio.file.StandardCopyOption.REPLACE_EXISTING;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatIOException;
import static org.assertj.core.api.Assertions.assertThatIllegalArgumentException;

import dev.triumvir.junit.LocalCluster;
import dev.triumvir.junit.internal.Await;
import dev.triumvir.xa.internal.cluster.Cluster;
import dev.triumvir.xa.internal.cluster.Credentials;
import dev.triumvir.xa.internal.cluster.Replicas;
import dev.triumvir.xa.internal.cluster.Tls;
import dev.triumvir.xa.internal.support.Settings;
import java.io.IOException;
import java.net.InetAddress;
import java.net.Socket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import javax.transaction.xa.XAException;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

class TlsTest extends Scenario {
    @RegisterExtension
    static final LocalCluster CLUSTER = LocalCluster.builder().tls().build();

    @TempDir
    Path directory;

    private static void copy(Path from, Path to, String... files) throws IOException {
        for (String file : files) {
            Files.copy(from.resolve(file), to.resolve(file), REPLACE_EXISTING);
        }
    }

    private void run(String... command) throws Exception {
        Process process = new ProcessBuilder(command)
                .directory(directory.toFile())
                .redirectErrorStream(true)
                .start();
        byte[] output = process.getInputStream().readAllBytes();
        assertThat(process.waitFor()).as(() -> new String(output, UTF_8)).isZero();
    }

    private void selfSigned(String... keyOptions) throws Exception {
        var command = new ArrayList<>(List.of("openssl", "req", "-x509", "-nodes", "-subj", "/CN=other", "-newkey"));
        command.addAll(List.of(keyOptions));
        command.addAll(List.of("-keyout", "tls.key", "-out", "tls.crt"));
        run(command.toArray(String[]::new));
        Files.copy(directory.resolve("tls.crt"), directory.resolve("ca.crt"));
    }

    private static void awaitError(Triumvir triumvir, String text) {
        Await.until(text, () -> triumvir.status().clusterError().orElse("").contains(text));
    }

    @Test
    void commitAndRecoveryWork() throws Exception {
        Triumvir triumvir = start(owner(CLUSTER.replicas()).tls(CLUSTER.tls()));

        Told told = put(
                "a",
                connect(triumvir, orders(), new Faults().fail("commit", XAException.XAER_RMFAIL)),
                connect(triumvir, stock()));
        recover(survivor(CLUSTER.replicas()).tls(CLUSTER.tls()), orders());

        assertThat(told.outcome()).isEqualTo(COMMITTED);
        assertThat(orders().items()).containsExactly("a");
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void theCommandLinesVariableLeadsToTheHttpPorts(boolean hasTls) throws Exception {
        String http = (hasTls ? CLUSTER : Shared.cluster()).replicas();
        String grpc = "127.0.0.1:" + (Integer.parseInt(http.replaceFirst(".*:", "")) - 100);
        var tls = new Credentials(hasTls ? CLUSTER.tls() : null, null);
        Settings settings = start(owner()).coordinator().settings;

        for (String variable : List.of(grpc, http)) {
            var replicas = new Replicas(List.of(variable), tls, variable);
            closing(replicas::close);
            assertThat(new Cluster(replicas, settings).describe().has("id")).isTrue();
            assertThat((Object) replicas.current()).hasToString(http);
            assertThat(replicas.count()).isOne();
        }
        var own = new Cluster(new Replicas(List.of(grpc), tls, null), settings);
        own.beginToClose();
        assertThatIOException().isThrownBy(own::describe).withMessageContaining("must be the HTTP ports");
    }

    @Test
    void aCertificateLimitsTheResources() throws Exception {
        Triumvir triumvir = start(owner(CLUSTER.replicas()).tls(CLUSTER.issue("limited=" + orders().name())));

        Told told = put("a", connect(triumvir, orders()), connect(triumvir, stock()));

        assertThat(told.outcome()).isEqualTo(ROLLED_BACK);
        assertThat(told.reason()).hasMessageContaining(stock().name());
        Await.until(
                "the refusal",
                () -> status(triumvir, stock().name()).error().orElse("").contains("the cluster refuses"));
    }

    @Test
    void anotherCaIsRefusedUntilTheFilesAreRenewed() throws Exception {
        selfSigned("ec", "-pkeyopt", "ec_paramgen_curve:P-256");
        Triumvir triumvir = start(owner(CLUSTER.replicas()).tls(directory).commitTimeout(Duration.ofSeconds(2)));
        awaitError(triumvir, "PKIX");

        copy(CLUSTER.tls(), directory, "ca.crt", "tls.crt", "tls.key");

        awaitHealthy(triumvir);
    }

    @Test
    void theHostNameIsChecked() throws Exception {
        int port = Integer.parseInt(CLUSTER.replicas().replaceFirst(".*:", ""));
        try (var plain = new Socket(InetAddress.getByAddress(new byte[] {127, 0, 0, 1}), port)) {
            assertThatIOException()
                    .isThrownBy(() -> new Tls(CLUSTER.tls()).secure(plain, "other.test", port))
                    .withMessageContaining("other.test");
        }
    }

    @ParameterizedTest
    @ValueSource(strings = {"rsa:2048", "ec -pkeyopt ec_paramgen_curve:P-256", "ec -pkeyopt ec_paramgen_curve:P-384"})
    void keysOfOtherToolsAreRead(String options) throws Exception {
        selfSigned(options.split(" ", -1));
        run("openssl", "pkey", "-traditional", "-in", "tls.key", "-out", "old.key");
        Files.move(directory.resolve("old.key"), directory.resolve("tls.key"), REPLACE_EXISTING);

        assertThat(directory.resolve("tls.key")).content().containsPattern("BEGIN (RSA|EC) PRIVATE KEY");
        assertThat(new Tls(directory)).isNotNull();
    }

    @Test
    void wrongFilesAreNamedAtTheStart() throws Exception {
        Triumvir.Builder settings = owner(CLUSTER.replicas()).tls(directory);
        assertThatIllegalArgumentException().isThrownBy(settings::build).withMessageContaining("ca.crt is missing");

        copy(CLUSTER.tls(), directory, "ca.crt", "tls.crt");
        copy(CLUSTER.issue("other"), directory, "tls.key");
        assertThatIllegalArgumentException()
                .isThrownBy(settings::build)
                .withMessageContaining("does not belong to tls.crt");

        Files.writeString(directory.resolve("tls.key"), "nothing");
        assertThatIllegalArgumentException()
                .isThrownBy(settings::build)
                .withMessageContaining("no unencrypted private key");
    }
}
