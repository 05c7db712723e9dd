package dev.triumvir.servers;

import jakarta.jms.ConnectionFactory;
import jakarta.jms.XAConnectionFactory;
import java.util.List;
import org.apache.activemq.ActiveMQConnectionFactory;
import org.apache.activemq.ActiveMQXAConnectionFactory;
import org.apache.activemq.broker.BrokerService;
import org.apache.activemq.store.kahadb.KahaDBPersistenceAdapter;

/** ActiveMQ Classic with KahaDB and the default policies. */
public final class Classic extends Broker {
    private Classic() {
        super("classic");
    }

    /** Starts a broker. */
    public static Classic start() {
        return started(new Classic());
    }

    @Override
    List<String> command() {
        return Programs.java(Classic.class.getName() + "$Main", url());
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

        public static void main(String[] url) throws Exception {
            var broker = new BrokerService();
            broker.setUseJmx(false);
            broker.setDataDirectory("data");
            var store = (KahaDBPersistenceAdapter) broker.getPersistenceAdapter();
            store.setJournalMaxFileLength(4 << 20);
            broker.getSystemUsage().getMemoryUsage().setLimit(200 << 20);
            broker.getSystemUsage().getStoreUsage().setLimit(1 << 30);
            broker.getSystemUsage().getTempUsage().setLimit(100 << 20);
            broker.addConnector(url[0]);
            broker.start();
            broker.waitUntilStopped();
        }
    }
}
