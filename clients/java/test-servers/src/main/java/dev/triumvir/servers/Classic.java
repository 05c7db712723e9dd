package dev.triumvir.servers;

import jakarta.jms.ConnectionFactory;
import jakarta.jms.XAConnectionFactory;
import java.io.IOException;
import java.nio.file.Files;
import java.util.List;
import org.apache.activemq.ActiveMQConnectionFactory;
import org.apache.activemq.ActiveMQXAConnectionFactory;
import org.apache.activemq.broker.BrokerService;
import org.apache.activemq.broker.region.policy.PolicyEntry;
import org.apache.activemq.broker.region.policy.PolicyMap;
import org.apache.activemq.store.kahadb.KahaDBPersistenceAdapter;

/** ActiveMQ Classic with KahaDB. */
public final class Classic extends Broker {
    private final boolean useCache;

    private Classic(boolean useCache) {
        super("classic");
        this.useCache = useCache;
    }

    /** Starts a broker with the default policies. */
    public static Classic start() {
        return started(new Classic(true));
    }

    /** Starts a broker with {@code useCache="false"}, as the manual advises. */
    public static Classic startWithoutCache() {
        return started(new Classic(false));
    }

    /** Deletes the index of a stopped broker. The next start rebuilds it from the journal. */
    public void deleteIndex() throws IOException {
        Files.delete(directory().resolve("data/localhost/KahaDB/db.data"));
    }

    @Override
    List<String> command() {
        return Programs.java(Classic.class.getName() + "$Main", url(), useCache);
    }

    @Override
    public ConnectionFactory connectionFactory() {
        return new ActiveMQConnectionFactory(url());
    }

    @Override
    public XAConnectionFactory xaConnectionFactory() {
        return new ActiveMQXAConnectionFactory(url());
    }

    @Override
    public String deadLetterQueue() {
        return "ActiveMQ.DLQ";
    }

    /** The broker's process. */
    static final class Main {
        private Main() {}

        public static void main(String[] arguments) throws Exception {
            var broker = new BrokerService();
            broker.setUseJmx(false);
            broker.setDataDirectory("data");
            var store = (KahaDBPersistenceAdapter) broker.getPersistenceAdapter();
            store.setJournalMaxFileLength(4 << 20);
            broker.getSystemUsage().getMemoryUsage().setLimit(200 << 20);
            broker.getSystemUsage().getStoreUsage().setLimit(1 << 30);
            broker.getSystemUsage().getTempUsage().setLimit(100 << 20);
            var policy = new PolicyEntry();
            policy.setUseCache(Boolean.parseBoolean(arguments[1]));
            broker.setDestinationPolicy(new PolicyMap());
            broker.getDestinationPolicy().setDefaultEntry(policy);
            broker.addConnector(arguments[0]);
            broker.start();
            broker.waitUntilStopped();
        }
    }
}
