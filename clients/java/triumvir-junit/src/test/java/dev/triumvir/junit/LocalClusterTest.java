package dev.triumvir.junit;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.triumvir.junit.internal.Await;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;

class LocalClusterTest {
    @RegisterExtension
    static final LocalCluster cluster = LocalCluster.builder()
            .replicas(3)
            .tls()
            .flags("--vote-timeout", "60s")
            .participant("stock", "kv")
            .participant("orders", "kv")
            .build();

    @AfterAll
    static void theClusterOutlivesTheTestsOfItsClass() {
        assertEquals(3, cluster.addresses().size());
    }

    @Test
    void dataSurvivesKillsAndPauses() {
        cluster.run("--timeout", "2m", "commit", "--at", "stock", "put:book=seven", "--at", "orders", "put:1=book");
        Node first = cluster.leader();
        first.kill();
        Node second = cluster.leader();
        assertNotSame(first, second);
        first.restart();
        cluster.participant("stock").restart();
        cluster.awaitReady();
        second.pause();
        assertNotSame(second, cluster.leader());
        second.resume();
        cluster.awaitReady();
        assertTrue(cluster.run("--timeout", "2m", "kv", "get", "--at", "stock", "book")
                .contains("seven"));
    }

    @Test
    void clientsGetCertificates() {
        assertTrue(Files.exists(cluster.tls().resolve("tls.key")));
        assertTrue(Files.exists(cluster.issue("web=stock").resolve("tls.key")));
    }

    @Test
    void mistakesAreNamed() {
        LocalCluster wrong = LocalCluster.builder().flags("--no-such-flag").build();
        assertTrue(assertThrows(AssertionError.class, wrong::start).getMessage().contains("--no-such-flag"));
        assertTrue(assertThrows(IllegalStateException.class, wrong::replicas)
                .getMessage()
                .contains("start()"));
        for (var environment : List.of(Map.of("PATH", "/nowhere"), Map.of("TRIUMVIR_BIN", "/nowhere"))) {
            var error = assertThrows(IllegalStateException.class, () -> Binary.find(environment));
            assertTrue(error.getMessage().contains("TRIUMVIR_BIN"));
        }
    }

    @Test
    void nothingOutlivesAKilledJvm() throws Exception {
        String java = ProcessHandle.current().info().command().orElseThrow();
        var command = List.of(java, "-cp", System.getProperty("java.class.path"), Doomed.class.getName());
        Process jvm = new ProcessBuilder(command).redirectErrorStream(true).start();
        Path certificate;
        ProcessHandle replica;
        try {
            certificate = Path.of(jvm.inputReader().readLine());
            assertTrue(Files.exists(certificate), certificate.toString());
            replica = jvm.children()
                    .filter(child -> child.info().commandLine().orElse("").contains("--initial-cluster"))
                    .findFirst()
                    .orElseThrow();
        } finally {
            jvm.toHandle().destroyForcibly();
        }
        // A zombie has no command.
        Await.until("the replica's end", () -> replica.info().command().isEmpty());
        Await.until(
                "the directory's end",
                () -> !Files.exists(certificate.getParent().getParent()));
    }

    static final class Doomed {
        private Doomed() {}

        public static void main(String[] arguments) throws Exception {
            LocalCluster own = LocalCluster.builder().tls().build().start();
            own.replica(1).pause();
            System.out.println(own.tls());
            System.in.read();
        }
    }

    @Nested
    class InAnInstanceField {
        private static Path certificate;

        @RegisterExtension
        final LocalCluster own = LocalCluster.builder().tls().build();

        @Test
        void theClusterServesOneTest() {
            certificate = own.tls();
            assertTrue(Files.exists(certificate));
        }

        @AfterAll
        static void andIsGoneAfterIt() {
            assertFalse(Files.exists(certificate));
        }
    }
}
