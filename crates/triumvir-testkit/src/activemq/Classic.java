import com.sun.security.auth.UserPrincipal;
import java.security.Principal;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CountDownLatch;
import org.apache.activemq.broker.*;
import org.apache.activemq.broker.region.policy.*;
import org.apache.activemq.command.*;
import org.apache.activemq.security.*;
import org.apache.activemq.store.kahadb.KahaDBPersistenceAdapter;

/** ActiveMQ Classic with KahaDB. */
public class Classic extends Launcher {
    final BrokerService broker = new BrokerService();
    volatile CountDownLatch held, released;
    volatile boolean holdsNextCommit;

    public static void main(String[] ports) throws Exception {
        new Classic().run(ports);
    }

    void start(String amqpPort, String options, String jmsPort) throws Exception {
        broker.setUseJmx(false);
        broker.setDataDirectory("data");
        ((KahaDBPersistenceAdapter) broker.getPersistenceAdapter()).setJournalMaxFileLength(4 << 20);
        broker.getSystemUsage().getMemoryUsage().setLimit(200 << 20);
        broker.getSystemUsage().getStoreUsage().setLimit(1 << 30);
        broker.getSystemUsage().getTempUsage().setLimit(100 << 20);
        var destinations = new ArrayList<ActiveMQDestination>();
        for (String name : list("queues")) destinations.add(new ActiveMQQueue(name));
        for (String name : list("topics")) destinations.add(new ActiveMQTopic(name));
        broker.setDestinations(destinations.toArray(new ActiveMQDestination[0]));
        var small = new PolicyEntry();
        small.setMemoryLimit(20_000);
        small.setPendingQueuePolicy(new VMPendingQueueMessageStoragePolicy());
        broker.setDestinationPolicy(new PolicyMap());
        broker.getDestinationPolicy().put(destination("shop.small"), small);
        var plugins = new ArrayList<BrokerPlugin>(List.of(slowCommits()));
        if (SECURE) plugins.addAll(security());
        broker.setPlugins(plugins.toArray(new BrokerPlugin[0]));
        broker.addConnector("tcp://127.0.0.1:" + jmsPort);
        broker.addConnector("amqp://127.0.0.1:" + amqpPort + "?transport.transformer=jms" + (options.isEmpty() ? "" : "&" + options));
        broker.start();
    }

    /** Lets a commit hang inside the broker, as a slow disk would. */
    BrokerPlugin slowCommits() {
        return next -> new BrokerFilter(next) {
            @Override
            public void commitTransaction(ConnectionContext context, TransactionId id, boolean onePhase) throws Exception {
                if (holdsNextCommit && context.getClientId().startsWith("triumvir")) {
                    holdsNextCommit = false;
                    held.countDown();
                    released.await();
                }
                super.commitTransaction(context, id, onePhase);
            }
        };
    }

    static List<BrokerPlugin> security() {
        Principal admin = new UserPrincipal("admin"), app = new UserPrincipal("app");
        var users = new SimpleAuthenticationPlugin();
        users.setUserPasswords(Map.of("admin", "admin", "app", "secret"));
        users.setUserGroups(Map.of("admin", Set.of(admin), "app", Set.of(app)));
        var rights = new DefaultAuthorizationMap(Arrays.asList(
                allow(admin, "queue://>", true),
                allow(admin, "topic://>", true),
                allow(app, "queue://shop.>", false),
                allow(app, "topic://shop.>", false),
                allow(app, "queue://triumvir.>", true),
                allow(app, "topic://ActiveMQ.Advisory.>", true)));
        return List.of(new AuthorizationPlugin(rights), users);
    }

    static AuthorizationEntry allow(Principal user, String destinations, boolean everything) {
        var entry = new AuthorizationEntry();
        entry.setDestination(destination(destinations));
        entry.setWriteACLs(new HashSet<>(Set.of(user)));
        if (everything) {
            entry.setReadACLs(entry.getWriteACLs());
            entry.setAdminACLs(entry.getWriteACLs());
        }
        return entry;
    }

    static ActiveMQDestination destination(String name) {
        return ActiveMQDestination.createDestination(name, ActiveMQDestination.QUEUE_TYPE);
    }

    void obey(String[] words) throws Exception {
        switch (words[0]) {
            case "listen" -> listen("amqp://127.0.0.1:" + words[1] + (words[2].isEmpty() ? "" : "?" + words[2]));
            case "listen-tls" -> {
                System.setProperty("javax.net.ssl.keyStore", words[2]);
                System.setProperty("javax.net.ssl.keyStorePassword", "secret");
                listen("amqp+ssl://127.0.0.1:" + words[1] + "?transport.transformer=jms");
            }
            case "create" -> broker.getDestination(destination(words[1]));
            case "delete" -> broker.removeDestination(destination(words[1]));
            case "full" -> {
                broker.getSystemUsage().setSendFailIfNoSpace(words[2].equals("FAIL"));
                broker.getSystemUsage().getStoreUsage().setLimit(1);
            }
            case "free" -> broker.getSystemUsage().getStoreUsage().setLimit(1 << 30);
            case "hold-commit" -> {
                held = new CountDownLatch(1);
                released = new CountDownLatch(1);
                holdsNextCommit = true;
            }
            case "await-commit" -> held.await();
            case "release-commit" -> released.countDown();
            default -> throw new IllegalArgumentException(words[0]);
        }
    }

    void listen(String uri) throws Exception {
        broker.startTransportConnector(broker.addConnector(uri));
    }
}
