package dev.triumvir.xa;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.assertThat;

import dev.triumvir.junit.internal.Await;
import dev.triumvir.xa.internal.cluster.Json;
import dev.triumvir.xa.internal.link.Addresses;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.regex.MatchResult;
import java.util.regex.Pattern;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.postgresql.xa.PGXADataSource;

/** What a resource tells the cluster about itself. */
class IntroductionTest extends Scenario {
    @ParameterizedTest
    @ValueSource(ints = {0, 1})
    void itHasTheIdentityThatTheManualDefines(int query) throws Exception {
        Store store = query == 0 ? orders() : mariaDb();
        String sql = Pattern.compile("(?s)SELECT concat_ws.*?(?=;)")
                .matcher(Files.readString(Path.of("../../../docs/use/outside.md")))
                .results()
                .map(MatchResult::group)
                .toList()
                .get(query);
        Gateway gateway = gateway();
        Triumvir triumvir = start(owner(gateway.address()).recoveryDelay(Duration.ofSeconds(7)));
        wrap(triumvir, store);

        Await.until("the introduction", () -> outside(triumvir, store.name()).is("application", "shop"));

        assertThat(outside(triumvir, store.name()).text("server"))
                .isEqualTo(store.server().address() + "/" + store.database());
        Json sent = firstIntroduction(gateway, place(triumvir, store.name()));
        assertThat(List.of(sent.text("identity"))).isEqualTo(store.server().query(store.database(), sql));
        assertThat(sent.number("delay_millis")).isEqualTo(7000);
    }

    private static Json firstIntroduction(Gateway gateway, String place) {
        return Json.parse(gateway.requests(place).get(0).body().getBytes(UTF_8));
    }

    @Test
    void aUserWhoMayNotAskHasNone() throws Exception {
        String name = "denied" + number;
        var store = new Store(name, Shared.create(Shared.postgres(), name), name);
        store.server()
                .execute(
                        name,
                        "revoke execute on function pg_control_system, pg_walfile_name from public",
                        "create user " + name,
                        "grant insert on items to " + name);
        var source = (PGXADataSource) store.server().xaDataSource(name);
        source.setUser(name);
        Gateway gateway = gateway();
        Triumvir triumvir = start(owner(gateway.address()));

        Told told = put("a", connect(store, triumvir.wrap(name, source)), connect(triumvir, orders()));

        assertThat(told.outcome()).isEqualTo(Outcome.COMMITTED);
        Await.until("the introduction", () -> outside(triumvir, name).is("application", "shop"));
        assertThat(firstIntroduction(gateway, place(triumvir, name)).has("identity")).isFalse();
    }

    @ParameterizedTest
    @ValueSource(ints = {404, 405})
    void anEarlierReplicaMayRefuseIt(int status) throws Exception {
        Gateway gateway = gateway();
        var refusal = new Gateway.Answer(status, "");
        gateway.on("*", request -> request.method().equals("PUT") ? refusal : gateway.forward(request));
        Triumvir triumvir = start(survivor(gateway.address()));
        var scans = new Faults();
        Session orders = connect(triumvir, orders(), scans);

        scans.awaitScans(2);

        assertThat(gateway.requests(place(triumvir, orders().name()))).isNotEmpty();
        assertThat(triumvir.status().isHealthy()).isTrue();
        assertThat(put("a", orders, connect(triumvir, stock())).outcome()).isEqualTo(Outcome.COMMITTED);
    }

    @ParameterizedTest
    @CsvSource(delimiter = '|', textBlock = """
            jdbc:postgresql://db1:5432,[::1]:5433/orders?password=a@b    | db1:5432,[::1]:5433
            jdbc:postgresql:orders?sslkey=a@b                            |
            jdbc:mysql://me:1234@db1/stock                               | db1
            jdbc:mysql://me:12/3@4@db1:3306/stock                        | db1:3306
            jdbc:mysql://(host=db1,password=a@b)/stock                   |
            jdbc:oracle:thin:me/hunter;2@//db1:1521/orders               | db1:1521
            jdbc:sqlserver://db1:1433;user=me;password=hunter2           | db1:1433
            jdbc:db2://db1:50000/orders:password=hunter2;                | db1:50000
            failover:(tcp://mq1:61616,tcp://mq2:61616)                   | mq1:61616,mq2:61616
            mq1:1414                                                     | mq1:1414
            """)
    void anAddressHasOnlyHosts(String url, String hosts) {
        assertThat(Addresses.hosts(url).orElse(null)).isEqualTo(hosts);
    }
}
