package dev.triumvir.crash;

import static java.nio.file.StandardOpenOption.APPEND;
import static java.nio.file.StandardOpenOption.CREATE;
import static org.assertj.core.api.Assertions.assertThat;

import dev.triumvir.crash.app.Clerk;
import dev.triumvir.crash.app.ObservedDataSource;
import dev.triumvir.junit.LocalCluster;
import dev.triumvir.junit.internal.Await;
import dev.triumvir.servers.Database;
import dev.triumvir.servers.Instance;
import dev.triumvir.servers.Records;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;

/** The pods of one test that has only databases, and their audit. The logs of the pods stay in target/pods. */
final class Ledger implements AutoCloseable {
    /** The database in each server. */
    static final String DATABASE = "ledger";

    private final String name;
    private final LocalCluster cluster;
    private final List<String> urls;
    private final Path directory;
    private final List<Pod> pods = new ArrayList<>();
    /** The step at which each attempt was stopped. */
    private final Map<String, Step> stopped = new HashMap<>();

    /** The pods use these JDBC URLs. Their resources have names that no other test uses. */
    Ledger(String name, LocalCluster cluster, List<String> urls) throws IOException {
        this.name = name;
        this.cluster = cluster;
        this.urls = urls;
        directory = Instance.createParent(name);
    }

    /** Creates the database, its table and the application's user. */
    static void install(Database server) throws SQLException {
        server.create(DATABASE);
        server.execute(DATABASE, "create table attempts (attempt varchar(100) primary key)");
        Shop.createUser(server, DATABASE);
    }

    /** Does not wait until it is ready. */
    Pod start(String pod) throws IOException {
        var settings = new ArrayList<>(List.of(
                "spring.application.name=" + name,
                "spring.main.banner-mode=off",
                "spring.transaction.default-timeout=10m",
                "triumvir.replicas=" + cluster.replicas(),
                "triumvir.recovery.owed-interval=1s"));
        for (int number = 0; number < urls.size(); number++) {
            String prefix = "triumvir.datasources." + name + number + ".";
            settings.add(prefix + "xa.data-source-class-name=" + ObservedDataSource.class.getName());
            settings.add(prefix + "url=" + urls.get(number));
            settings.add(prefix + "username=" + DATABASE + "_app");
        }
        Pod started = new Pod(Clerk.class, name + "-" + pod, directory, settings);
        pods.add(started);
        return started;
    }

    /** Returns when the pod has committed so many more orders. */
    void place(Pod pod, int count) throws IOException {
        int goal = pod.attempts("committed").size() + count;
        Files.writeString(pod.directory().resolve("orders"), "order\n".repeat(count), CREATE, APPEND);
        pod.process().await("the orders", () -> pod.attempts("committed").size() >= goal);
    }

    /** Starts a pod, and returns it when it has stopped an order at each step. */
    Pod startAndStopAtEveryStep(String victim) throws IOException {
        Pod pod = start(victim);
        stopAtEveryStep(pod);
        return pod;
    }

    /** Returns when the pod has introduced its resources, and has stopped an order at each step. */
    void stopAtEveryStep(Pod pod) throws IOException {
        pod.awaitReady();
        await("the introductions", () -> Records.outside(cluster).split('"' + name + '"', -1).length > urls.size());
        var steps = new HashMap<String, Step>();
        Step.all(urls.size()).forEach(step -> steps.put(step.name(), step));
        List<String> orders = steps.keySet().stream()
                .map(step -> step + " " + pod.name() + " " + step)
                .toList();
        Files.write(pod.directory().resolve("orders"), orders, CREATE, APPEND);
        pod.process().await("all steps", () -> pod.attempts("stopped").size() == steps.size());
        pod.attempts("stopped").forEach(attempt -> stopped.put(attempt, steps.get(attempt.split("/", 2)[0])));
    }

    /** Waits until nothing is prepared or owed. Then each attempt must be in all databases or in none. */
    void audit(List<Database> servers) throws Exception {
        await("recovery", () -> {
            for (Database server : servers) {
                if (!server.prepared(DATABASE).isEmpty()) {
                    return false;
                }
            }
            return Records.isNothingOwed(cluster);
        });
        String rows = "select attempt from attempts where attempt like '%/" + name + "-%'";
        List<String> committed = servers.get(0).query(DATABASE, rows);
        for (Database server : servers) {
            assertThat(server.query(DATABASE, rows)).as("rows in %s", server).hasSameElementsAs(committed);
        }
        stopped.forEach((attempt, step) -> {
            if (step.decided() || step.prepared() > 0) {
                assertThat(committed.contains(attempt)).as(attempt).isEqualTo(step.decided());
            }
        });
        for (Pod pod : pods) {
            assertThat(pod.misled(committed)).as("told the wrong outcome").isEmpty();
        }
        assertThat(Records.outside(cluster)).doesNotContain("\"how\"", "\"rollback\"");
    }

    private void await(String what, Callable<Boolean> condition) throws IOException {
        try {
            Await.until(what, condition);
        } catch (AssertionError e) {
            throw new AssertionError(
                    "%s\ncluster: %s\nlogs: %s".formatted(e.getMessage(), Records.outside(cluster), directory), e);
        }
    }

    @Override
    public void close() {
        pods.forEach(pod -> pod.process().kill());
    }
}
