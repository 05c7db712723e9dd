package dev.triumvir.xa;

import static dev.triumvir.xa.Outcome.COMMITTED;
import static dev.triumvir.xa.Outcome.UNKNOWN;
import static jakarta.transaction.Status.STATUS_UNKNOWN;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import com.arjuna.ats.internal.jta.transaction.arjunacore.TransactionSynchronizationRegistryImple;
import dev.triumvir.servers.Broker;
import jakarta.jms.TransactionInProgressException;
import jakarta.jms.XAConnectionFactory;
import jakarta.jms.XASession;
import jakarta.persistence.Entity;
import jakarta.persistence.Id;
import jakarta.persistence.Table;
import jakarta.transaction.Synchronization;
import java.sql.Statement;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import javax.sql.XADataSource;
import javax.transaction.xa.XAException;
import org.hibernate.SessionFactory;
import org.hibernate.annotations.CacheConcurrencyStrategy;
import org.hibernate.boot.registry.StandardServiceRegistryBuilder;
import org.hibernate.cfg.Configuration;
import org.infinispan.Cache;
import org.infinispan.configuration.cache.ConfigurationBuilder;
import org.infinispan.configuration.cache.TransactionMode;
import org.infinispan.manager.DefaultCacheManager;
import org.infinispan.transaction.LockingMode;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Nobody hears of a commit that may not have happened, or of a failure after one that has. */
class SynchronizationsTest extends Scenario {
    /** An entity in the second-level cache. */
    @Entity(name = "Item")
    @Table(name = "items")
    @org.hibernate.annotations.Cache(usage = CacheConcurrencyStrategy.READ_WRITE)
    static class Item {
        @Id
        String item;
    }

    /** An instance whose commit requests get no answer, and never reach the cluster. */
    private Triumvir inDoubt() throws Exception {
        Gateway gateway = gateway();
        gateway.on(
                "commit", request -> gateway.requests("commit").size() == 1 ? Gateway.BAD_GATEWAY : Gateway.FORBIDDEN);
        return start(owner(gateway.address()));
    }

    private static Synchronization recording(List<Integer> heard) {
        return new Synchronization() {
            @Override
            public void beforeCompletion() {}

            @Override
            public void afterCompletion(int status) {
                heard.add(status);
            }
        };
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void plainAndInterposedOnesHearUnknown(boolean isAlone) throws Exception {
        Triumvir triumvir = inDoubt();
        Session orders = connect(triumvir, orders(), new Faults().failOnce("commit", XAException.XAER_RMFAIL));
        Session stock = connect(triumvir, stock());
        List<Integer> heard = new CopyOnWriteArrayList<>();

        Told told = transact(() -> {
            MANAGER.getTransaction().registerSynchronization(recording(heard));
            new TransactionSynchronizationRegistryImple().registerInterposedSynchronization(recording(heard));
            orders.put("a");
            if (!isAlone) {
                stock.put("a");
            }
        });

        assertThat(told.outcome()).isEqualTo(UNKNOWN);
        assertThat(heard).containsExactly(STATUS_UNKNOWN, STATUS_UNKNOWN);
    }

    @Test
    @Tag("long")
    void infinispanDropsTheEntryAndItsLock() throws Exception {
        var settings = new ConfigurationBuilder();
        settings.transaction()
                .mode(TransactionMode.NON_XA)
                .lockingMode(LockingMode.PESSIMISTIC)
                .transactionManagerLookup(() -> MANAGER);
        Cache<String, String> cache = closing(new DefaultCacheManager()).createCache("orders", settings.build());
        Triumvir triumvir = inDoubt();
        Session orders = connect(triumvir, orders());
        Session stock = connect(triumvir, stock());

        Told told = transact(() -> {
            cache.put("a", "unknown");
            orders.put("a");
            stock.put("a");
        });

        assertThat(told.outcome()).isEqualTo(UNKNOWN);
        assertThat(cache.get("a")).isNull();
        assertThat(transact(() -> cache.put("a", "later")).outcome()).isEqualTo(COMMITTED);
        assertThat(cache.get("a")).isEqualTo("later");
    }

    @Test
    @Tag("long")
    void hibernateCachesOnlyWhatIsCommitted() throws Exception {
        Triumvir triumvir = inDoubt();
        XADataSource source = wrap(triumvir, orders());
        XADataSource other = wrap(triumvir, stock());
        Map<Object, Object> cached = new ConcurrentHashMap<>();
        SessionFactory factory = closing(new Configuration()
                .addAnnotatedClass(Item.class)
                .buildSessionFactory(new StandardServiceRegistryBuilder()
                        .applySetting("hibernate.dialect", "org.hibernate.dialect.PostgreSQLDialect")
                        .applySetting("hibernate.boot.allow_jdbc_metadata_access", "false")
                        .applySetting("hibernate.transaction.coordinator_class", "jta")
                        .applySetting("hibernate.transaction.jta.platform", "JBossTS")
                        .applySetting("hibernate.cache.region.factory_class", new MapRegions(cached))
                        .build()));

        for (String item : List.of("unknown", "committed")) {
            Session orders = connect(orders(), source);
            Session stock = connect(stock(), other);
            try (var hibernate = factory.withOptions().connection(orders.sql()).openSession()) {
                Told told = transact(() -> {
                    orders.enlist();
                    hibernate.joinTransaction();
                    var entity = new Item();
                    entity.item = orders().name() + ":" + item;
                    hibernate.persist(entity);
                    if (item.equals("unknown")) {
                        stock.put(item);
                    }
                });

                assertThat(told.outcome()).isEqualTo(item.equals("unknown") ? UNKNOWN : COMMITTED);
                assertThat(cached).hasSize(item.equals("unknown") ? 0 : 1);
            }
        }
    }

    @ParameterizedTest
    @ValueSource(strings = {"classic", "artemis"})
    void nothingFailsAfterACommit(String kind) throws Exception {
        Broker broker = Shared.broker(kind);
        Triumvir triumvir = start(owner().listener(new Listener() {
            @Override
            public void completed(Outcome outcome, boolean twoPhase, Duration duration) {
                throw new NoClassDefFoundError("in the listener");
            }
        }));
        Faults faults = new Faults().failOnce("commit", XAException.XAER_RMFAIL);
        XAConnectionFactory factory = TriumvirJms.wrap(
                triumvir,
                "mq" + number,
                broker.url(),
                faults.around(XAConnectionFactory.class, broker.xaConnectionFactory()));
        Session orders = connect(triumvir, orders(), new Faults().on("commit", (real, arguments) -> {
            real.call();
            throw new AssertionError("in the driver");
        }));

        try (var connection = factory.createXAConnection();
                XASession session = connection.createXASession();
                var producer = session.createProducer(session.createQueue("out" + number));
                Statement statement = orders.sql().createStatement()) {
            Told told = transact(() -> {
                enlist(session.getXAResource());
                producer.send(session.createTextMessage("a"));
                orders.enlist();
                statement.execute(orders().insert("a"));
            });

            assertThat(told.outcome()).isEqualTo(COMMITTED);
            // Spring calls this for a transacted session, and ignores only this exception.
            assertThatThrownBy(session::commit).isInstanceOf(TransactionInProgressException.class);
        }
        triumvir.drain();

        assertThat(broker.drain("out" + number)).containsExactly("a");
    }
}
