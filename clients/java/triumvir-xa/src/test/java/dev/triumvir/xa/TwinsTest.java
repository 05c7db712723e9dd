package dev.triumvir.xa;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.assertThat;

import dev.triumvir.junit.internal.Await;
import dev.triumvir.servers.Artemis;
import dev.triumvir.servers.Broker;
import dev.triumvir.servers.Database;
import dev.triumvir.servers.MariaDb;
import dev.triumvir.servers.MySql;
import dev.triumvir.servers.Postgres;
import dev.triumvir.servers.Router;
import java.math.BigInteger;
import java.security.MessageDigest;
import java.util.List;
import javax.sql.XADataSource;
import javax.transaction.xa.XAException;
import org.apache.activemq.artemis.jms.client.ActiveMQXAConnectionFactory;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

/** Rule 18: one application runs in two regions, each with its own server at the same address. */
class TwinsTest extends Scenario {
    private final String name = "twin" + number;

    @KeptAndBroken(in = "Places", replace = "one.server().isEmpty()", with = "true")
    void rule18TwinsWithTheSameUrlAreTwoResources(boolean kept) throws Exception {
        Database twin = Shared.create(closing(Postgres.start()), "stock");

        assertThat(owedAfterScansOfTwin(Shared.postgres(), "", twin, "")).isEqualTo(kept ? 1 : 0);
    }

    @Test
    void rule18CopiesOfADataDirectoryDifferByTheParameterThatChoosesThem() throws Exception {
        Postgres origin = closing(Postgres.start());
        Shared.create(origin, "stock");
        Database copy = closing(origin.startCopy());

        assertThat(owedAfterScansOfTwin(origin, "?socketFactoryArg=east", copy, "?socketFactoryArg=west"))
                .isEqualTo(1);
    }

    @Test
    void rule18MariaDbTwinsAreTwoResources() throws Exception {
        Database twin = Shared.create(closing(MariaDb.start()), "stock");

        assertThat(owedAfterScansOfTwin(Shared.mariaDb(), "", twin, "")).isEqualTo(1);
    }

    @Test
    @Tag("long")
    void rule18MySqlTwinsAreTwoResources() throws Exception {
        Database one = Shared.create(closing(MySql.start()), "stock");
        Database twin = Shared.create(closing(MySql.start()), "stock");

        assertThat(owedAfterScansOfTwin(one, "", twin, "")).isEqualTo(1);
    }

    /** Leaves a committed branch prepared at one server, and lets an instance scan the other. */
    private int owedAfterScansOfTwin(Database server, String parameters, Database twin, String twinParameters)
            throws Exception {
        Router router = closing(new Router(server));
        var store = new Store(name, server, "stock");
        Triumvir owner = start(owner());
        Faults failing = new Faults().fail("commit", XAException.XAER_RMFAIL);
        XADataSource source = failing.around(XADataSource.class, router.xaDataSource("stock", parameters));
        put("a", connect(store, owner.wrap(name, source)), connect(owner, orders()));
        owner.close();

        router.switchTo(twin);
        var scans = new Faults();
        start(confirmer()).wrap(name, scans.around(XADataSource.class, router.xaDataSource("stock", twinParameters)));
        scans.awaitScans(4);

        return owed(store.prepared().get(0).resource()).size();
    }

    @Test
    @Tag("long")
    void rule18ArtemisIsKnownByItsJournal() throws Exception {
        Broker twin = closing(Artemis.start());
        Router router = closing(new Router(twin));
        String before = brokerAt(router);
        twin.restart();
        assertThat(brokerAt(router)).isEqualTo(before);

        router.switchTo(Shared.broker("artemis"));

        assertThat(brokerAt(router)).isNotEqualTo(before);
    }

    private String brokerAt(Router router) {
        try (Triumvir triumvir = start(owner())) {
            TriumvirJms.wrap(triumvir, name, new ActiveMQXAConnectionFactory("tcp://" + router.address()));
            awaitHealthy(triumvir);
            return place(triumvir, name);
        }
    }

    @Test
    void whatIsOwedUnderThePlaceOfAnEarlierPackageIsConfirmed() throws Exception {
        String location = "shop\n" + Shared.postgres().url("orders") + "\norders\npostgres";
        byte[] hash = MessageDigest.getInstance("SHA-256").digest(location.getBytes(UTF_8));
        String digits = new BigInteger(1, hash).toString(36);
        String former = orders().name() + "@" + digits.substring(digits.length() - 6);
        Triumvir triumvir = start(confirmer());
        awaitHealthy(triumvir);
        var coordinator = triumvir.coordinator();
        coordinator.cluster.commit(coordinator.ids.next(), List.of(former), List.of(), null);
        assertThat(owed(former)).hasSize(1);

        wrap(triumvir, orders());

        Await.until("the confirmation", () -> owed(former).isEmpty());
        assertThat(place(triumvir, orders().name())).isNotEqualTo(former);
    }
}
