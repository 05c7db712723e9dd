package dev.triumvir.crash;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import dev.triumvir.junit.LocalCluster;
import dev.triumvir.junit.internal.Child;
import dev.triumvir.servers.Postgres;
import java.io.IOException;
import java.nio.file.FileVisitResult;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.SimpleFileVisitor;
import java.nio.file.attribute.BasicFileAttributes;
import java.util.ArrayList;
import java.util.List;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.api.io.TempDir;

/** Installs the jars into an empty local repository, and runs the examples outside the checkout, as the manual says. */
@Tag("long")
class ExamplesTest {
    private static final Path CHECKOUT = Path.of("../../..").toAbsolutePath().normalize();

    @RegisterExtension
    final LocalCluster cluster = LocalCluster.builder().tls().build();

    @TempDir
    Path directory;

    @Test
    void theExamplesRunOnTheInstalledJars() throws Exception {
        copy(CHECKOUT.resolve("clients/java"), directory.resolve("clients/java"));
        copy(CHECKOUT.resolve("docs/examples/java"), directory.resolve("examples"));
        try (var postgres = Postgres.start()) {
            postgres.create("orders");
            postgres.create("stock");
            postgres.execute("orders", "create table placed_orders (number int primary key, item text)");
            postgres.execute("stock", "create table items as select 'book' as name, 10 as in_stock");

            run(postgres, ".", "mvn -f clients/java install -DskipTests");
            assertThat(directory.resolve("repository/dev/triumvir").toFile().list())
                    .containsExactlyInAnyOrder(
                            "triumvir-parent", "triumvir-xa", "triumvir-spring-boot-starter", "triumvir-junit");
            assertThat(directory.resolve("clients/java/test-servers/target")).doesNotExist();
            for (String onlyForChecks : List.of("org/postgresql", "com/google/errorprone/error_prone_core")) {
                assertThat(directory.resolve("repository").resolve(onlyForChecks)).doesNotExist();
            }

            assertThat(run(postgres, "examples/spring-boot", "mvn package")).contains("Tests run: 1, Failures: 0");
            run(postgres, "examples/spring-boot", "java -jar target/shop-1.jar 6 book");
            assertThatThrownBy(() -> run(postgres, "examples/spring-boot", "java -jar target/shop-1.jar 8 pen"))
                    .hasMessageContaining("pen is out of stock");

            run(postgres, "examples/jta", "mvn compile exec:java -Dexec.args='7 book'");
            assertThatThrownBy(() -> run(postgres, "examples/jta", "mvn compile exec:java -Dexec.args='9 pen'"))
                    .hasMessageContaining("pen is out of stock");

            assertThat(postgres.query("orders", "select number from placed_orders order by 1"))
                    .containsExactly("6", "7");
            assertThat(postgres.query("stock", "select in_stock from items")).containsExactly("8");
            assertThat(postgres.prepared("orders")).isEmpty();
            assertThat(postgres.prepared("stock")).isEmpty();
        }
    }

    private String run(Postgres postgres, String where, String line) {
        var command = new ArrayList<>(List.of(
                "env",
                "TRIUMVIR_BIN=" + System.getenv().getOrDefault("TRIUMVIR_BIN", ""),
                "TRIUMVIR_REPLICAS=" + cluster.replicas(),
                "TRIUMVIR_CREDENTIALS=" + cluster.tls(),
                "PGHOST=127.0.0.1",
                "PGPORT=" + postgres.port(),
                "PGUSER=" + postgres.user()));
        String options = " -B -ntp '-Dmaven.repo.local=" + directory.resolve("repository") + "'";
        command.addAll(List.of("sh", "-c", line.startsWith("mvn") ? line + options : line));
        return Child.run(command, directory.resolve(where));
    }

    private static void copy(Path from, Path to) throws IOException {
        Files.walkFileTree(from, new SimpleFileVisitor<>() {
            @Override
            public FileVisitResult preVisitDirectory(Path one, BasicFileAttributes attributes) throws IOException {
                if (one.endsWith("target")) {
                    return FileVisitResult.SKIP_SUBTREE;
                }
                Files.createDirectories(to.resolve(from.relativize(one)));
                return FileVisitResult.CONTINUE;
            }

            @Override
            public FileVisitResult visitFile(Path one, BasicFileAttributes attributes) throws IOException {
                Files.copy(one, to.resolve(from.relativize(one)));
                return FileVisitResult.CONTINUE;
            }
        });
    }
}
