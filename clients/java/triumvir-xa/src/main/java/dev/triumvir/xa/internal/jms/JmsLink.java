package dev.triumvir.xa.internal.jms;

import dev.triumvir.xa.internal.link.Link;
import dev.triumvir.xa.internal.link.ServerInfo;
import dev.triumvir.xa.internal.link.Site;
import dev.triumvir.xa.internal.support.Log;
import jakarta.jms.Connection;
import jakarta.jms.ExceptionListener;
import jakarta.jms.JMSContext;
import jakarta.jms.JMSException;
import jakarta.jms.XAConnection;
import jakarta.jms.XAConnectionFactory;
import javax.transaction.xa.XAResource;

/** A session, with its {@link Connection}, or a {@link JMSContext}. */
public record JmsLink(XAResource driver, String location, AutoCloseable connection) implements Link {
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

    /**
     * A session alone would wait for the end of its branch. A pool learns from the listener that the connection is
     * gone.
     */
    @Override
    public void destroy() {
        ExceptionListener listener = listener();
        Log.quietly(connection::close);
        if (listener != null) {
            Log.quietly(() -> listener.onException(new JMSException(
                    "Triumvir has closed the connection, because a transaction has timed out or failed")));
        }
    }

    private ExceptionListener listener() {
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
