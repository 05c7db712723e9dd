package dev.triumvir.quarkus.tests;

import static org.assertj.core.api.Assertions.assertThat;

import dev.triumvir.junit.internal.Await;
import dev.triumvir.servers.Database;
import dev.triumvir.servers.Instance;
import dev.triumvir.servers.Records;
import java.io.IOException;
import java.nio.file.Path;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import java.util.stream.Stream;

/** The tables and pods of one test, and their audit. The logs of the pods stay in target/pods. */
final class Shop implements AutoCloseable {
    /** The steps of a commit with two branches. An attempt is named after the one at which it stops. */
    static final List<String> UNDECIDED = List.of("worked", "ended", "prepared-1", "prepared-2");

    static final List<String> DECIDED = List.of("decided", "committed-1", "committed-2");

    private static final int PREPARED_AT_ALL_STEPS = 1 + 2 + 2 + 1;

    private final String name;
    private final Servers servers;
    private final Path directory;
    private final List<Pod> pods = new ArrayList<>();

    /** The name is also that of its databases, and of their user. */
    Shop(String name, Servers servers) throws Exception {
        this.name = name;
        this.servers = servers;
        directory = Instance.createParent(name);
        for (Database database : servers.databases()) {
            database.create(name);
            database.execute(
                    name,
                    "create table attempts (attempt varchar(100))",
                    "create user " + name,
                    "grant insert on attempts to " + name);
        }
    }

    Pod start(String... more) throws IOException {
        var settings = new ArrayList<>(List.of(
                "quarkus.triumvir.replicas=" + servers.cluster().replicas(),
                "quarkus.triumvir.application-name=" + name,
                "quarkus.triumvir.commit-timeout=1m",
                "quarkus.triumvir.recovery.owed-interval=1s",
                "quarkus.transaction-manager.default-transaction-timeout=10m",
                "shop.user=" + name,
                "shop.postgres=" + servers.postgres().url(name),
                "shop.mariadb=" + servers.mariadb().url(name)));
        for (String source : List.of("", "stock.", "plain.", "local.", "loose.")) {
            settings.add("quarkus.datasource." + source + "jdbc.acquisition-timeout=1m");
        }
        settings.addAll(List.of(more));
        Pod pod = new Pod("pod" + pods.size(), directory, settings);
        pods.add(pod);
        return pod;
    }

    /** Starts the only pod, and returns when it has stopped a transaction at each step. */
    Pod stopAtEveryStep(String... settings) throws Exception {
        Pod pod = start(settings).ready();
        List<String> steps = Stream.concat(UNDECIDED.stream(), DECIDED.stream()).toList();
        for (String step : steps) {
            var answer = pod.send("/order/" + step + "/entity,stock,keys");
            pod.process().await("the step " + step, () -> {
                assertThat(answer).isNotDone();
                return pod.attempts("stopped").contains(step);
            });
        }
        assertThat(prepared()).isEqualTo(PREPARED_AT_ALL_STEPS);
        return pod;
    }

    /** Returns the rows in PostgreSQL. */
    List<String> committed() throws SQLException {
        return servers.postgres().query(name, "select attempt from attempts");
    }

    int prepared() throws Exception {
        return servers.postgres().prepared(name).size() + servers.mariadb().prepared(name).size();
    }

    /** Waits until nothing is prepared, and the cluster keeps no commit for a resource. */
    void awaitRecovery() {
        Await.until("recovery; see " + directory, () -> prepared() == 0 && Records.isNothingOwed(servers.cluster()));
    }

    /** Shuts the pods down, and checks that each attempt took effect everywhere or nowhere, as it was told. */
    void audit() throws Exception {
        awaitRecovery();
        pods.forEach(pod -> pod.process().stop("TERM"));
        assertThat(prepared()).isZero();

        List<String> committed = committed();
        assertThat(committed).doesNotHaveDuplicates();
        assertThat(servers.mariadb().query(name, "select attempt from attempts"))
                .containsExactlyInAnyOrderElementsOf(committed);
        assertThat(Records.keys(servers.cluster(), name + "/")).containsExactlyInAnyOrderElementsOf(committed);
        for (Pod pod : pods) {
            assertThat(pod.misled(committed)).as("told the wrong outcome").isEmpty();
            assertThat(pod.attempts("observed")).containsExactlyInAnyOrderElementsOf(pod.attempts("committed"));
        }
        assertThat(Records.outside(servers.cluster())).doesNotContain("\"how\"", "\"rollback\"");
    }

    @Override
    public void close() {
        pods.forEach(pod -> pod.process().kill());
    }
}
