package dev.triumvir.xa.internal.jms;

import dev.triumvir.xa.internal.link.Link;
import dev.triumvir.xa.internal.link.ServerInfo;
import dev.triumvir.xa.internal.link.Site;
import dev.triumvir.xa.internal.support.Alarm;
import dev.triumvir.xa.internal.support.Log;
import jakarta.jms.Connection;
import jakarta.jms.ExceptionListener;
import jakarta.jms.JMSContext;
import jakarta.jms.JMSException;
import jakarta.jms.XAConnection;
import jakarta.jms.XAConnectionFactory;
import java.time.Duration;
import java.util.concurrent.Future;
import javax.transaction.xa.XAException;
import javax.transaction.xa.XAResource;
import javax.transaction.xa.Xid;

/** A session, with its {@link Connection}, or a {@link JMSContext}. */
public record JmsLink(XAResource driver, String location, AutoCloseable connection) implements Link {
    private static final Duration CLOSE_PATIENCE = Duration.ofSeconds(1);

    public static Link open(XAConnectionFactory factory, String location) throws JMSException {
        XAConnection connection = factory.createXAConnection();
        try {
            return new JmsLink(connection.createXASession().getXAResource(), location, connection);
        } catch (JMSException | RuntimeException e) {
            Log.quietly(connection::close);
            throw e;
        }
    }

    @Override
    public ServerInfo server() {
        return new BrokerInfo(location, driver, connection);
    }

    @Override
    public Site site() {
        return new BrokerInfo(location, driver, connection).site();
    }

    @Override
    public boolean isBroker() {
        return true;
    }

    /** Artemis refuses this for a prepared branch. ActiveMQ Classic would roll that back. */
    @Override
    public void forgetIfEnded(Xid branch) throws XAException {
        if (driver.getClass().getName().startsWith("org.apache.activemq.artemis.")) {
            driver.forget(branch);
        }
    }

    /** A session alone would wait for the end of its branch. */
    @Override
    public void destroy() {
        destroy(connection, driver);
    }

    /**
     * A client's {@code close} waits for the broker, and for other threads that do. A pool learns from the listener that
     * the connection is gone. {@code driver} may be null, except for a context.
     */
    static void destroy(AutoCloseable connection, XAResource driver) {
        ExceptionListener listener = listener(connection);
        Future<?> alarm = Alarm.after(CLOSE_PATIENCE, () -> Transport.cut(connection, driver));
        Log.quietly(connection::close);
        alarm.cancel(false);
        if (listener != null) {
            Log.quietly(() -> listener.onException(new JMSException(
                    "Triumvir has closed the connection, because of a timeout or a failed transaction")));
        }
    }

    private static ExceptionListener listener(AutoCloseable connection) {
        try {
            return connection instanceof JMSContext context
                    ? context.getExceptionListener()
                    : ((Connection) connection).getExceptionListener();
        } catch (JMSException | RuntimeException e) {
            // The connection has failed or is closed, so the listener knows.
            return null;
        }
    }
}
