package dev.triumvir.servers;

import jakarta.jms.Connection;
import jakarta.jms.ConnectionFactory;
import jakarta.jms.JMSException;
import jakarta.jms.Message;
import jakarta.jms.MessageConsumer;
import jakarta.jms.MessageProducer;
import jakarta.jms.Session;
import jakarta.jms.TextMessage;
import jakarta.jms.XAConnection;
import jakarta.jms.XAConnectionFactory;
import java.util.ArrayList;
import java.util.List;
import java.util.UUID;
import javax.transaction.xa.XAException;
import javax.transaction.xa.XAResource;
import javax.transaction.xa.Xid;

/** A JMS broker with a persistent store. It needs no login, and creates queues when they are first used. */
public abstract class Broker extends Server {
    private static final long RECEIVE_MILLIS = 180_000;

    Broker(String name) {
        super(name);
    }

    /** Returns the URL for the broker's own client. */
    public final String url() {
        return "tcp://" + address();
    }

    /** Returns the client's own factory for plain connections. */
    public abstract ConnectionFactory connectionFactory();

    /** Returns the client's own factory for XA connections. */
    public abstract XAConnectionFactory xaConnectionFactory();

    /** Returns the name of the queue for dead letters. */
    public abstract String deadLetterQueue();

    @Override
    final void probe() throws JMSException {
        try (Connection connection = connectionFactory().createConnection()) {
            connection.createSession(false, Session.AUTO_ACKNOWLEDGE).close();
        }
    }

    /** Sends persistent text messages. */
    public final void send(String queue, String... texts) throws JMSException {
        try (Connection connection = connectionFactory().createConnection()) {
            Session session = connection.createSession(false, Session.AUTO_ACKNOWLEDGE);
            MessageProducer producer = session.createProducer(session.createQueue(queue));
            for (String text : texts) {
                producer.send(session.createTextMessage(text));
            }
        }
    }

    /**
     * Takes all available messages from a queue that has no other consumer, and returns their texts. It sends a marker
     * and receives up to it, so the result does not depend on a timeout.
     */
    public final List<String> drain(String queue) throws JMSException {
        String marker = UUID.randomUUID().toString();
        try (Connection connection = connectionFactory().createConnection()) {
            connection.start();
            Session session = connection.createSession(false, Session.AUTO_ACKNOWLEDGE);
            session.createProducer(session.createQueue(queue)).send(session.createTextMessage(marker));
            MessageConsumer consumer = session.createConsumer(session.createQueue(queue));
            var texts = new ArrayList<String>();
            while (true) {
                Message message = consumer.receive(RECEIVE_MILLIS);
                if (message == null) {
                    throw new AssertionError("another consumer of " + queue + " has the marker; received " + texts);
                }
                String text = ((TextMessage) message).getText();
                if (text.equals(marker)) {
                    return texts;
                }
                texts.add(text);
            }
        }
    }

    /** Returns the prepared branches. */
    public final List<Xid> prepared() throws JMSException, XAException {
        try (XAConnection connection = xaConnectionFactory().createXAConnection()) {
            return List.of(connection.createXASession().getXAResource().recover(XAResource.TMSTARTRSCAN));
        }
    }
}
