package dev.triumvir.crash;

import static org.assertj.core.api.Assertions.assertThat;

import dev.triumvir.crash.app.Application;
import dev.triumvir.crash.app.ObservedDataSource;
import dev.triumvir.junit.internal.Await;
import dev.triumvir.servers.Broker;
import dev.triumvir.servers.Database;
import dev.triumvir.servers.Derby;
import dev.triumvir.servers.H2;
import dev.triumvir.servers.Instance;
import dev.triumvir.servers.MySql;
import dev.triumvir.servers.Records;
import java.io.IOException;
import java.nio.file.Path;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.stream.IntStream;

/** The tables, queues, orders and pods of one test, and their audit. The logs of the pods stay in target/pods. */
final class Shop implements AutoCloseable {
    private final String name;
    private final Servers servers;
    private final Path directory;
    private final List<Step> steps;
    private final List<Pod> pods = new ArrayList<>();
    private final List<String> orders = new ArrayList<>();
    private final Map<Database, String> users = new HashMap<>();
    /** The step at which each attempt was stopped. */
    private final Map<String, Step> stopped = new HashMap<>();

    Shop(String name, Servers servers) throws Exception {
        this.name = name;
        this.servers = servers;
        directory = Instance.createParent(name);
        steps = Step.all(servers.resources().size());
        for (Database database : servers.databases()) {
            database.create(name);
            database.execute(name, "create table attempts (attempt varchar(100))");
            users.put(database, createUser(database, name));
        }
    }

    /** Returns a user with no more rights than docs/use/java-resources.md names. */
    static String createUser(Database database, String name) throws SQLException {
        if (database instanceof Derby || database instanceof H2) {
            return database.user();
        }
        database.execute(name, "create user " + name + "_app", "grant insert on attempts to " + name + "_app");
        if (database instanceof MySql) {
            database.execute(name, "grant XA_RECOVER_ADMIN on *.* to " + name + "_app");
        }
        return name + "_app";
    }

    /** Starts a pod with so many listener threads for each broker. */
    Pod start(String pod, int threads) throws IOException {
        var settings = new ArrayList<>(List.of(
                "spring.application.name=" + name,
                "spring.main.banner-mode=off",
                // Until then Artemis keeps the unprepared branches of a dead pod.
                "spring.transaction.default-timeout=12s",
                "triumvir.replicas=" + servers.cluster().replicas(),
                "triumvir.recovery.owed-interval=1s",
                "triumvir.pool.max-size=" + 2 * threads,
                "shop.name=" + name,
                "shop.threads=" + threads + "-" + threads));
        for (Broker broker : servers.brokers()) {
            settings.add("shop." + broker + "=" + broker.url());
            settings.add("triumvir.jms.addresses." + broker + "=" + broker.url());
        }
        for (Database database : servers.databases()) {
            String prefix = "triumvir.datasources." + database + ".";
            settings.add(prefix + "xa.data-source-class-name=" + ObservedDataSource.class.getName());
            settings.add(prefix + "url=" + database.url(name));
            settings.add(prefix + "username=" + users.get(database));
            settings.add(prefix + "password=" + database.password());
        }
        Pod started = new Pod(Application.class, pod, directory, settings);
        pods.add(started);
        return started;
    }

    /** Sends so many orders through each broker. */
    void order(int count) throws Exception {
        for (Broker broker : servers.brokers()) {
            var names = IntStream.range(orders.size(), orders.size() + count)
                    .mapToObj(number -> broker + ":" + number)
                    .toList();
            broker.send(name + ".in", names.toArray(String[]::new));
            orders.addAll(names);
        }
    }

    /** Starts the only pod, and returns when it has stopped an order from each broker at each step. */
    Pod stopAtEveryStep() throws Exception {
        Pod pod = start("victim", steps.size() + 1);
        pod.awaitReady();
        var stepOfOrder = new HashMap<String, Step>();
        for (Broker broker : servers.brokers()) {
            var texts = new ArrayList<String>();
            for (Step step : steps) {
                stepOfOrder.put(broker + ":" + step.name(), step);
                texts.add(broker + ":" + step.name() + " " + pod.name() + " " + step.name());
            }
            broker.send(name + ".in", texts.toArray(String[]::new));
        }
        orders.addAll(stepOfOrder.keySet());
        pod.process().await("all steps", () -> pod.attempts("stopped").size() == stepOfOrder.size());
        pod.attempts("stopped").forEach(attempt -> stopped.put(attempt, stepOfOrder.get(orderOf(attempt))));
        int expected = stopped.values().stream().mapToInt(Step::prepared).sum();
        await(
                expected + " prepared branches",
                () -> prepared().values().stream().mapToInt(n -> n).sum() == expected);
        return pod;
    }

    /** Returns the attempts that were stopped after the decision. */
    List<String> decided() {
        return stopped.keySet().stream()
                .filter(attempt -> stopped.get(attempt).decided())
                .toList();
    }

    /** Returns the attempts that were stopped before the decision, with something prepared. */
    List<String> inDoubt() {
        return stopped.keySet().stream()
                .filter(attempt ->
                        !stopped.get(attempt).decided() && stopped.get(attempt).prepared() > 0)
                .toList();
    }

    /** Returns the attempts that the first database has committed. */
    List<String> committed() throws Exception {
        return servers.databases().get(0).query(name, "select attempt from attempts");
    }

    /** Returns the number of prepared branches at each resource that has any. */
    Map<String, Integer> prepared() throws Exception {
        var counts = new LinkedHashMap<String, Integer>();
        for (Broker broker : servers.brokers()) {
            counts.put(broker.toString(), broker.prepared().size());
        }
        for (Database database : servers.databases()) {
            counts.put(database.toString(), database.prepared(name).size());
        }
        counts.values().removeIf(count -> count == 0);
        return counts;
    }

    /** Waits until nothing is prepared, and the cluster keeps no commit for a resource. */
    void awaitRecovery() throws Exception {
        await("recovery", () -> prepared().isEmpty() && Records.isNothingOwed(servers.cluster()));
    }

    /** Waits until all orders are done, shuts the pods down, and checks that each order took effect exactly once. */
    void audit() throws Exception {
        await(
                "all orders",
                () -> committed().stream().map(Shop::orderOf).toList().containsAll(orders));
        awaitRecovery();
        pods.parallelStream().forEach(pod -> pod.process().stop("TERM"));
        assertThat(prepared()).isEmpty();
        // Derby keeps the unprepared branch of a lost connection, with its locks, until it restarts.
        servers.databases().stream().filter(Derby.class::isInstance).forEach(Database::restart);

        List<String> committed = committed();
        assertThat(committed).map(Shop::orderOf).containsExactlyInAnyOrderElementsOf(orders);
        for (Database database : servers.databases()) {
            assertThat(database.query(name, "select attempt from attempts"))
                    .as("rows in %s", database)
                    .containsExactlyInAnyOrderElementsOf(committed);
        }
        for (Broker broker : servers.brokers()) {
            assertThat(broker.drain(name + ".out"))
                    .as("sent to %s", broker)
                    .containsExactlyInAnyOrderElementsOf(committed);
            assertThat(broker.drain(name + ".in")).as("left in %s", broker).isEmpty();
            assertThat(broker.drain(broker.deadLetterQueue()))
                    .as("dead letters in %s", broker)
                    .isEmpty();
        }
        assertThat(Records.keys(servers.cluster(), name + "/"))
                .containsExactlyInAnyOrderElementsOf(committed.stream()
                        .filter(one -> one.startsWith("artemis:"))
                        .toList());

        assertThat(committed).containsAll(decided());
        for (Pod pod : pods) {
            assertThat(pod.misled(committed)).as("told the wrong outcome").isEmpty();
        }
        assertThat(Records.outside(servers.cluster())).doesNotContain("\"how\"", "\"rollback\"");
    }

    private void await(String what, Callable<Boolean> condition) throws Exception {
        try {
            Await.until(what, condition);
        } catch (AssertionError e) {
            var missing = new ArrayList<>(orders);
            missing.removeAll(committed().stream().map(Shop::orderOf).toList());
            String outside = Records.outside(servers.cluster());
            String state = "%s\nprepared: %s\nnot done: %s\ncluster: %s\nlogs: %s"
                    .formatted(e.getMessage(), prepared(), missing, outside, directory);
            throw new AssertionError(state, e);
        }
    }

    private static String orderOf(String attempt) {
        return attempt.substring(0, attempt.indexOf('/'));
    }

    @Override
    public void close() {
        pods.forEach(pod -> pod.process().kill());
    }
}
