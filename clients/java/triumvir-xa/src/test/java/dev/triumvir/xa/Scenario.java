package dev.triumvir.xa;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.triumvir.junit.internal.Await;
import dev.triumvir.xa.internal.cluster.Json;
import dev.triumvir.xa.internal.support.Log;
import jakarta.transaction.HeuristicMixedException;
import jakarta.transaction.RollbackException;
import jakarta.transaction.TransactionManager;
import java.io.IOException;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.util.Deque;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentLinkedDeque;
import javax.sql.XAConnection;
import javax.sql.XADataSource;
import javax.transaction.xa.XAResource;
import org.junit.jupiter.api.AfterEach;

/** What the tests have in common: plain Narayana, instances of an application, and names that no other test uses. */
abstract class Scenario {
    static final TransactionManager MANAGER = narayana();
    static final Duration NEVER = Duration.ofDays(1);
    static final Duration SOON = Duration.ofMillis(100);

    /** Makes names unique. */
    final int number = Shared.nextNumber();

    private final Deque<AutoCloseable> opened = new ConcurrentLinkedDeque<>();

    /** The work of a transaction. */
    interface Work {
        void run() throws Exception;
    }

    /** What the caller of a commit was told. The reason is null after a commit. */
    record Told(Outcome outcome, TriumvirException reason) {}

    /** One connection to a store. */
    record Session(Store store, XAConnection xa, Connection sql) {
        void enlist() throws Exception {
            Scenario.enlist(xa.getXAResource());
        }

        void execute(String text) throws SQLException {
            try (Statement statement = sql.createStatement()) {
                statement.execute(text);
            }
        }

        /** The number of its session in MariaDB. */
        long number() throws SQLException {
            return sql.unwrap(org.mariadb.jdbc.Connection.class).getThreadId();
        }

        /** Enlists the connection, and inserts a row. */
        void put(String item) throws Exception {
            enlist();
            execute(store.insert(item));
        }
    }

    /** As in the Javadoc of {@link Triumvir}. */
    private static TransactionManager narayana() {
        System.setProperty("CoreEnvironmentBean.nodeIdentifier", "triumvir");
        System.setProperty(
                "CoreEnvironmentBean.processImplementationClassName",
                "com.arjuna.ats.internal.arjuna.utils.UuidProcessId");
        System.setProperty("CoordinatorEnvironmentBean.transactionStatusManagerEnable", "false");
        System.setProperty(
                "ObjectStoreEnvironmentBean.objectStoreType",
                "com.arjuna.ats.internal.arjuna.objectstore.VolatileStore");
        System.setProperty("CoordinatorEnvironmentBean.defaultTimeout", "600");
        return com.arjuna.ats.jta.TransactionManager.transactionManager();
    }

    @AfterEach
    final void closeAll() {
        opened.forEach(one -> Log.quietly(one::close));
    }

    final <T extends AutoCloseable> T closing(T one) {
        opened.addFirst(one);
        return one;
    }

    final Store orders() {
        return new Store("orders" + number, Shared.postgres(), "orders");
    }

    final Store stock() {
        return new Store("stock" + number, Shared.postgres(), "stock");
    }

    final Store mariaDb() {
        return new Store("maria" + number, Shared.mariaDb(), "stock");
    }

    final Gateway gateway() throws IOException {
        return closing(new Gateway(Shared.cluster().replicas()));
    }

    /** An instance that scans, but finishes and confirms nothing for others. No slow machine reaches its timeouts. */
    static Triumvir.Builder owner(String replicas) {
        return Triumvir.builder()
                .replicas(replicas)
                .applicationName("shop")
                .enlister(part -> MANAGER.getTransaction() != null
                        && MANAGER.getTransaction().enlistResource(part))
                .commitTimeout(Duration.ofMinutes(3))
                .recoveryDelay(NEVER)
                .owedInterval(NEVER);
    }

    static Triumvir.Builder owner() {
        return owner(Shared.cluster().replicas());
    }

    /** An instance that finishes branches soon. */
    static Triumvir.Builder survivor(String replicas) {
        return owner(replicas).recoveryDelay(SOON).scanInterval(SOON);
    }

    static Triumvir.Builder survivor() {
        return survivor(Shared.cluster().replicas());
    }

    final Triumvir start(Triumvir.Builder settings) {
        return closing(settings.build());
    }

    final XADataSource wrap(Triumvir triumvir, Store store, Faults faults) throws SQLException {
        opened.addFirst(faults::thaw);
        return triumvir.wrap(
                store.name(), faults.around(XADataSource.class, store.server().xaDataSource(store.database())));
    }

    final XADataSource wrap(Triumvir triumvir, Store store) throws SQLException {
        return triumvir.wrap(store.name(), store.server().xaDataSource(store.database()));
    }

    final Session connect(Store store, XADataSource source) throws SQLException {
        XAConnection xa = source.getXAConnection();
        opened.addFirst(xa::close);
        return new Session(store, xa, xa.getConnection());
    }

    final Session connect(Triumvir triumvir, Store store) throws SQLException {
        return connect(store, wrap(triumvir, store));
    }

    final Session connect(Triumvir triumvir, Store store, Faults faults) throws SQLException {
        return connect(store, wrap(triumvir, store, faults));
    }

    static void enlist(XAResource resource) throws Exception {
        if (!MANAGER.getTransaction().enlistResource(resource)) {
            throw new IllegalStateException("cannot enlist " + resource);
        }
    }

    /** Runs the work and commits. If the work throws, it rolls back. */
    static Told transact(Work work) throws Exception {
        MANAGER.begin();
        try {
            work.run();
        } catch (Exception | AssertionError e) {
            MANAGER.rollback();
            throw e;
        }
        try {
            MANAGER.commit();
            return new Told(Outcome.COMMITTED, null);
        } catch (RollbackException e) {
            return new Told(Outcome.ROLLED_BACK, TriumvirException.find(e).orElse(null));
        } catch (HeuristicMixedException e) {
            return new Told(Outcome.UNKNOWN, TriumvirException.find(e).orElse(null));
        }
    }

    /** Commits one row on each connection. */
    static Told put(String item, Session... sessions) throws Exception {
        return transact(() -> {
            for (Session session : sessions) {
                session.put(item);
            }
        });
    }

    /** Starts a survivor for these stores, and waits until nothing is prepared there. */
    final void recover(Triumvir.Builder settings, Store... stores) throws SQLException {
        Triumvir survivor = start(settings);
        for (Store store : stores) {
            wrap(survivor, store);
        }
        for (Store store : stores) {
            Await.until("recovery at " + store.name(), () -> store.prepared().isEmpty());
        }
    }

    /** An instance that confirms absent commits at once, and finishes nothing. */
    static Triumvir.Builder confirmer() {
        return owner().scanInterval(SOON).owedInterval(Duration.ofMillis(1));
    }

    /** The commits that the shared cluster keeps for this {@code NAME@PLACE}. */
    static List<?> owed(String resource) throws IOException, InterruptedException {
        String answer = Gateway.send(Shared.cluster().replicas(), "/v1/outside/" + resource + "/owed", "")
                .body();
        return Json.parse(answer.getBytes(UTF_8)).list("ids");
    }

    static String place(Triumvir triumvir, String name) {
        return status(triumvir, name).outsideName().orElseThrow();
    }

    static void awaitHealthy(Triumvir triumvir) {
        Await.until("health", () -> triumvir.status().isHealthy());
    }

    static void awaitConfirmed(Triumvir triumvir) {
        Await.until("the confirmations", () -> triumvir.status().unconfirmed() == 0);
    }

    static Status.Resource status(Triumvir triumvir, String name) {
        return triumvir.status().resources().stream()
                .filter(one -> one.name().equals(name))
                .findAny()
                .orElseThrow();
    }

    /** The row of an instance's resource in the list of the shared cluster. */
    static Json outside(Triumvir triumvir, String name) throws IOException, InterruptedException {
        String outsideName = status(triumvir, name).outsideName().orElseThrow();
        return Json.parse(Gateway.send(Shared.cluster().replicas(), "/v1/outside", "")
                        .body()
                        .getBytes(UTF_8))
                .list("resources")
                .stream()
                .map(row -> new Json((Map<?, ?>) row))
                .filter(row -> row.is("name", outsideName))
                .findAny()
                .orElse(Json.EMPTY);
    }
}
