package dev.triumvir.crash;

import static org.assertj.core.api.Assertions.assertThat;

import dev.triumvir.junit.LocalCluster;
import dev.triumvir.junit.internal.Child;
import dev.triumvir.servers.Postgres;
import dev.triumvir.servers.Programs;
import java.io.File;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import javax.tools.ToolProvider;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Compiles and runs the programs that were written for releases, with today's jars. */
class ReleasedProgramTest {
    @TempDir
    Path directory;

    @Test
    void itsTransactionCommitsAndItsSagasEnd() throws Exception {
        try (var postgres = Postgres.start();
                var cluster = LocalCluster.builder().build().start()) {
            createShop(postgres);
            run("634e3262", postgres, cluster);
        }
    }

    @Test
    void itsLocalStepsCommitAndItsOutboxIsDelivered() throws Exception {
        try (var postgres = Postgres.start()) {
            createShop(postgres);
            String url = postgres.url("orders").replace("jdbc:postgresql://", "postgres://" + postgres.user() + "@");
            try (var cluster = LocalCluster.builder()
                    .participant("orders", "postgres", "--url", url)
                    .outbox("orders", "saga.order")
                    .build()
                    .start()) {
                postgres.execute("orders", cluster.run("outbox", "table", "postgres"));
                run("ebf3a2f2", postgres, cluster);
            }
        }
    }

    private static void createShop(Postgres postgres) throws Exception {
        postgres.create("orders");
        postgres.create("stock");
        postgres.execute("orders", "create table orders (number int)");
        postgres.execute("stock", "create table stock as select 1000 as n");
    }

    private void run(String release, Postgres postgres, LocalCluster cluster) throws Exception {
        String source = "../../../tests/released/" + release + "/Shop.java";
        String jars = System.getProperty("java.class.path");
        String[] options = {"-proc:none", "-parameters", "-cp", jars, "-d", directory.toString(), source};
        assertThat(ToolProvider.getSystemJavaCompiler().run(null, null, null, options))
                .as("the status of the compiler")
                .isZero();

        var command = new ArrayList<>(Programs.java());
        command.addAll(List.of(
                "-cp",
                directory + File.pathSeparator + jars,
                "shop.Shop",
                "--replicas=" + cluster.replicas(),
                "--orders=" + postgres.url("orders"),
                "--stock=" + postgres.url("stock"),
                "--role=" + postgres.user()));
        assertThat(Child.run(command, directory)).contains("order 2 is DONE", "order 3 is UNDONE");

        assertThat(postgres.query("orders", "select number from orders order by 1"))
                .containsExactly("1", "2");
        assertThat(postgres.query("stock", "select n from stock")).containsExactly("998");
        assertThat(postgres.prepared("orders")).isEmpty();
        assertThat(postgres.prepared("stock")).isEmpty();
    }
}
