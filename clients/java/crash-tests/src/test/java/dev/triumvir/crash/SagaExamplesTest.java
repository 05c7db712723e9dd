package dev.triumvir.crash;

import static org.assertj.core.api.Assertions.assertThat;

import dev.triumvir.junit.LocalCluster;
import dev.triumvir.junit.internal.Child;
import dev.triumvir.servers.Postgres;
import dev.triumvir.servers.Programs;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.api.io.TempDir;
import sagas.SeveralServices;
import sagas.TripBooking;
import sagas.Versioning;

/** Runs the programs in {@code docs/examples/sagas/java}, which this module compiles with its tests. */
class SagaExamplesTest {
    @RegisterExtension
    static final LocalCluster CLUSTER = LocalCluster.builder().build();

    private static Postgres postgres;

    @TempDir
    Path directory;

    @BeforeAll
    static void createDatabases() throws Exception {
        postgres = Postgres.start();
        postgres.create("orders");
        postgres.create("stock");
    }

    @AfterAll
    static void stop() {
        postgres.close();
    }

    @Test
    void aTripIsBookedWhollyOrNotAtAll() throws Exception {
        String output = run(TripBooking.class);

        assertThat(output)
                .contains("trip/ann-Rome is done", "trip/ann-Oslo is undone", "there is no room in Oslo")
                .containsPattern("(?s)Rome is done.*book the flight (\\S+).*cancel the flight \\1");
        assertThat(postgres.query("orders", "select name from offers where free > 0"))
                .containsExactly("car in Oslo");
    }

    @Test
    void anOpenSagaKeepsItsStepsAndRunsTheNewCode() throws Exception {
        assertThat(run(Versioning.class))
                .containsSubsequence(
                        "fax old with an apology", "invoice/old is done", "mail new", "invoice/new is done")
                .doesNotContain("mail old", "fax new");
    }

    @Test
    void aRefusalInOneServiceIsCompensatedInTheOther() throws Exception {
        assertThat(run(SeveralServices.class)).contains("purchase/ann is done", "purchase/bob is undone");
        assertThat(postgres.query("orders", "select id || ' ' || state from purchases order by id"))
                .containsExactly("ann approved", "bob rejected");
        assertThat(postgres.query("stock", "select n from shelf")).containsExactly("0");
    }

    private String run(Class<?> program) throws Exception {
        var command = new ArrayList<>(Programs.java());
        command.addAll(List.of(
                "-cp",
                System.getProperty("java.class.path"),
                program.getName(),
                "--spring.application.name=shop",
                "--triumvir.replicas=" + CLUSTER.replicas(),
                "--spring.datasource.url=" + postgres.url("orders"),
                "--spring.datasource.username=" + postgres.user(),
                "--triumvir.datasources.stock.url=" + postgres.url("stock"),
                "--triumvir.datasources.stock.username=" + postgres.user()));
        return Child.run(command, directory);
    }
}
