package dev.triumvir.servers;

import jakarta.jms.ConnectionFactory;
import jakarta.jms.XAConnectionFactory;
import java.io.File;
import java.util.List;
import org.apache.activemq.artemis.api.core.QueueConfiguration;
import org.apache.activemq.artemis.api.core.RoutingType;
import org.apache.activemq.artemis.api.core.SimpleString;
import org.apache.activemq.artemis.core.config.impl.ConfigurationImpl;
import org.apache.activemq.artemis.core.server.ActiveMQServer;
import org.apache.activemq.artemis.core.server.ActiveMQServers;
import org.apache.activemq.artemis.core.server.JournalType;
import org.apache.activemq.artemis.core.settings.impl.AddressSettings;
import org.apache.activemq.artemis.jms.client.ActiveMQConnectionFactory;
import org.apache.activemq.artemis.jms.client.ActiveMQXAConnectionFactory;

/** ActiveMQ Artemis with its file journal. */
public final class Artemis extends Broker {
    private static final String DEAD_LETTERS = "DLQ";

    private Artemis() {
        super("artemis");
    }

    /** Starts a broker. */
    public static Artemis start() {
        return started(new Artemis());
    }

    @Override
    List<String> command() {
        return Programs.java(Artemis.class.getName() + "$Main", url());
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
        return DEAD_LETTERS;
    }

    /** The broker's process. */
    static final class Main {
        private Main() {}

        public static void main(String[] url) throws Exception {
            var config = new ConfigurationImpl();
            config.setBrokerInstance(new File("."));
            config.setJournalType(JournalType.NIO).setJournalFileSize(1 << 20).setJournalBufferTimeout_NIO(100_000);
            config.setMaxDiskUsage(-1)
                    .setJMXManagementEnabled(false)
                    .setCriticalAnalyzer(false)
                    .setSecurityEnabled(false);
            var settings = new AddressSettings().setAutoDeleteQueues(false).setAutoDeleteAddresses(false);
            config.addAddressSetting("#", settings.setDeadLetterAddress(SimpleString.of(DEAD_LETTERS)));
            config.addQueueConfiguration(QueueConfiguration.of(DEAD_LETTERS).setRoutingType(RoutingType.ANYCAST));
            config.addAcceptorConfiguration("jms", url[0] + "?protocols=CORE");
            ActiveMQServer server = ActiveMQServers.newActiveMQServer(config);
            server.start();
            if (!server.isActive()) {
                System.exit(1);
            }
            Thread.sleep(Long.MAX_VALUE);
        }
    }
}
