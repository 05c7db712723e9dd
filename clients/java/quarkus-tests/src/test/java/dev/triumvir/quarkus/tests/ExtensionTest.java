package dev.triumvir.quarkus.tests;

import static org.assertj.core.api.Assertions.assertThat;

import dev.triumvir.junit.internal.Await;
import java.util.List;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

/** What participates in a transaction, and what is refused. */
class ExtensionTest {
    private static final String NOT_WRAPPED = "not wrapped by this Triumvir";
    private static final String OLDER = "older than the transaction";
    private static final String REFUSED = "cannot participate in the transaction";

    @AutoClose
    private static final Servers SERVERS = Servers.start();

    @Test
    void aTransactionIsWholeOrRefused() throws Exception {
        try (var shop = new Shop("whole", SERVERS)) {
            Pod pod = shop.start("quarkus.datasource.loose.reactive.url=" + reactiveUrl("whole")).ready();
            assertThat(pod.get("/q/health/ready")).contains("default.lastScan", "stock.lastScan", "plain.lastScan");

            assertThat(pod.get("/order/a/entity,stock,keys,settings,router,tenant-plain")).isEqualTo("committed");
            assertThat(pod.get("/order/b/local")).isEqualTo("committed");
            assertThat(pod.get("/order/c/entity,stock,plain,suspended-loose,suspended-own,fail")).contains("fails");
            assertThat(pod.get("/order/d/local,stock")).contains(NOT_WRAPPED);
            assertThat(pod.get("/order/e/stock,local")).contains(NOT_WRAPPED);
            for (String action : List.of("loose", "own", "earlier-loose", "earlier-own", "tenant-other", "jms")) {
                assertThat(pod.get("/order/f/stock," + action)).as(action).contains(REFUSED);
            }
            assertThat(pod.process().log()).doesNotContain(OLDER);
            assertThat(pod.get("/order/i/earlier-query,earlier-statement")).isEqualTo("committed");
            assertThat(pod.process().log()).containsOnlyOnce(OLDER);
            assertThat(pod.get("/order/f/stock,caught-loose")).contains("RollbackException", REFUSED);
            // The pool replaces its only connection.
            assertThat(pod.get("/order/g/stock,disconnect")).contains("RollbackException");
            // Quarkus does that at a shutdown, and Hibernate then skips its flush without an error.
            assertThat(pod.get("/order/j/entity,stock,close-unit")).contains("RollbackException", "unit of the");
            assertThat(pod.get("/order/h/plain")).isEqualTo("committed");

            assertThat(SERVERS.mariadb().query("whole", "select attempt from attempts")).containsExactly("a");
            assertThat(shop.committed())
                    .containsExactlyInAnyOrder(
                            "a",
                            "a from-a-property from-sql repeatable read",
                            "a/router",
                            "a/tenant-plain",
                            "b/local",
                            "c/suspended-loose",
                            "c/suspended-own",
                            "h/plain",
                            "i/earlier-statement");
            assertThat(pod.get("/meters"))
                    .contains("triumvir.xa.healthy", "completions(TIMER)[outcome='committed', phases='2']; count=1");

            pod.process().stop("TERM");
            assertThat(pod.process().log()).doesNotContain("enable-recovery");
            assertThat(pod.directory().toFile().list()).as("Narayana has no directory").containsExactly("pod0.log");
        }
    }

    /** The transfers wait for a lock in one database, and for the only connection to the other. */
    @Test
    void collidingRetriesAllCommit() throws Exception {
        try (var shop = new Shop("turns", SERVERS)) {
            for (var database : SERVERS.databases()) {
                database.execute("turns", "create table accounts as select 0 as n", "grant all on accounts to turns");
            }
            Pod pod = shop.start(
                            "quarkus.datasource.plain.jdbc.acquisition-timeout=3s",
                            "quarkus.datasource.stock.jdbc.new-connection-sql=set innodb_lock_wait_timeout = 3")
                    .ready();

            var answers = IntStream.range(0, 24)
                    .mapToObj(caller -> pod.send(caller % 2 == 0 ? "/transfer/plain/stock" : "/transfer/stock/plain"))
                    .toList();

            assertThat(answers).map(answer -> answer.join().body()).containsOnly("committed");
            for (var database : SERVERS.databases()) {
                assertThat(database.query("turns", "select n from accounts")).containsExactly("24");
            }
        }
    }

    @Test
    void anObserversOutboxRowIsCommitted() throws Exception {
        try (var shop = new Shop("observed", SERVERS)) {
            String table = "create table triumvir_outbox (at text, part text)";
            SERVERS.postgres().execute("observed", table, "grant insert on triumvir_outbox to observed");
            Pod pod = shop.start().ready();

            assertThat(pod.get("/order/a/plain,stock,outbox-plain")).isEqualTo("committed");
            assertThat(pod.get("/order/b/local,outbox-local")).isEqualTo("committed");
            assertThat(SERVERS.postgres().query("observed", "select at from triumvir_outbox"))
                    .withFailMessage(pod.process()::log)
                    .hasSize(2);
        }
    }

    @Test
    @Tag("long")
    void theStartCheckNamesAllThatWouldStayOutside() throws Exception {
        try (var shop = new Shop("outside", SERVERS)) {
            String log = failure(shop.start(
                    "quarkus.triumvir.non-xa-datasources=",
                    "shop.unguarded=true",
                    "quarkus.datasource.plain.reactive.url=" + reactiveUrl("outside")));
            assertThat(log)
                    .contains(
                            "The data source local has no XA",
                            "The data source loose has no XA",
                            "PGSimpleDataSource of dev.triumvir.quarkus.app.Beans is not one of Quarkus's data sources",
                            "The data source plain has a reactive client",
                            "is a JMS connection factory")
                    .doesNotContain("The data source unused", "The data source stock");
        }
    }

    @Test
    @Tag("long")
    void wrongSettingsStopTheStart() throws Exception {
        try (var shop = new Shop("wrong", SERVERS)) {
            assertThat(failure(shop.start("quarkus.triumvir.replicas="))).contains("replicas is not set");
            assertThat(failure(shop.start("quarkus.transaction-manager.enable-recovery=true")))
                    .contains("Narayana has no log and no recovery");
            assertThat(failure(shop.start("CoreEnvironmentBean.allowMultipleLastResources=true")))
                    .contains("could commit half a transaction");
        }
    }

    private static String reactiveUrl(String shop) {
        return "postgresql://" + SERVERS.postgres().address() + "/" + shop;
    }

    private static String failure(Pod pod) {
        Await.until("the start to fail", () -> !pod.process().isAlive());
        assertThat(pod.process().log()).doesNotContain("Listening on");
        return pod.process().log();
    }
}
