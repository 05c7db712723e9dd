package dev.triumvir.spring.internal.pools;

import dev.triumvir.spring.TriumvirProperties;
import dev.triumvir.spring.internal.support.Narayana;
import dev.triumvir.xa.Outcome;
import dev.triumvir.xa.Triumvir;
import dev.triumvir.xa.TriumvirException;
import dev.triumvir.xa.TriumvirJms;
import dev.triumvir.xa.internal.support.Proxies;
import jakarta.jms.Connection;
import jakarta.jms.JMSContext;
import jakarta.jms.JMSException;
import jakarta.jms.JMSRuntimeException;
import jakarta.jms.QueueConnection;
import jakarta.jms.QueueSession;
import jakarta.jms.TopicConnection;
import jakarta.jms.TopicSession;
import jakarta.jms.TransactionInProgressException;
import jakarta.jms.XAConnectionFactory;
import jakarta.jms.XASession;
import java.lang.reflect.InvocationHandler;
import java.util.Map;
import org.messaginghub.pooled.jms.JmsPoolSession;
import org.messaginghub.pooled.jms.JmsPoolXAConnectionFactory;

/** Puts Triumvir's wrapper around a provider's connection factory, and a pool around that. */
@SuppressWarnings("serial")
public final class JmsPool extends JmsPoolXAConnectionFactory implements ResourceNames.Resource, AutoCloseable {
    /** Marks a session that was opened inside a transaction. */
    public interface Enlisted extends XASession, QueueSession, TopicSession {}

    private final Triumvir triumvir;
    private final XAConnectionFactory factory;
    private final Map<String, String> addresses;
    private final Runnable close;
    private final BrokerTimeout timeout;
    private final OlderSessions older = new OlderSessions();
    private volatile String name;
    private volatile boolean isOpen;

    public JmsPool(Triumvir triumvir, XAConnectionFactory factory, TriumvirProperties properties, Shutdown shutdown) {
        this.triumvir = triumvir;
        this.factory = factory;
        addresses = properties.jms().addresses();
        close = shutdown.add(this::stop);
        timeout = new BrokerTimeout(properties.pool().acquisitionTimeout());
        setTransactionManager(Narayana.manager());
        setMaxConnections(properties.jms().maxConnections());
        setMaxSessionsPerConnection(properties.jms().maxSessions());
        setBlockIfSessionPoolIsFullTimeout(properties.pool().acquisitionTimeout().toMillis());
    }

    @Override
    public synchronized void setName(String name) {
        this.name = name;
    }

    @Override
    public synchronized void open() {
        if (!isOpen) {
            String address = addresses.get(name);
            setConnectionFactory(timeout.around(
                    address == null
                            ? TriumvirJms.wrap(triumvir, name, factory)
                            : TriumvirJms.wrap(triumvir, name, address, factory)));
            isOpen = true;
        }
    }

    @Override
    public synchronized void withdraw() {
        if (isOpen) {
            triumvir.remove(name);
            clear();
            isOpen = false;
        }
    }

    @Override
    public void close() {
        close.run();
    }

    /** The other methods that create a connection call this one. */
    @Override
    public Connection createConnection(String user, String password) throws JMSException {
        if (!isOpen) {
            open();
        }
        Connection connection = timeout.oneAtATime(() -> super.createConnection(user, password));
        InvocationHandler handler = (self, method, arguments) -> {
            try {
                Object result = Proxies.forward(connection, method, arguments);
                if (result instanceof JmsPoolSession session) {
                    return session.isIgnoreClose() ? enlisted(session) : older.watchOlder(session);
                }
                return result;
            } catch (JMSException e) {
                throw method.getName().endsWith("Session") ? explained(e) : e;
            }
        };
        return (Connection) Proxies.of(connection, handler, QueueConnection.class, TopicConnection.class);
    }

    /** The other methods that create a context call this one. */
    @Override
    public JMSContext createContext(String user, String password, int sessionMode) {
        try {
            return older.watch(timeout.oneAtATime(() -> super.createContext(user, password, sessionMode)));
        } catch (JMSException e) {
            throw new JMSRuntimeException(e.getMessage(), e.getErrorCode(), e);
        }
    }

    /** A broker joins no transaction while the cluster is silent or refuses it. Narayana only logs that reason. */
    private JMSException explained(JMSException error) {
        String trouble = triumvir.status().clusterError().orElse(null);
        if (trouble == null || !Narayana.isActive()) {
            return error;
        }
        Narayana.registry().setRollbackOnly();
        String reason = name + " joins no transaction while the cluster is silent or refuses it: " + trouble;
        JMSException explained = new JMSException(reason);
        explained.initCause(new TriumvirException(reason, null, Outcome.ROLLED_BACK, true, error));
        return explained;
    }

    /**
     * With {@code sessionTransacted}, Spring commits the session after the transaction, and expects the error that JMS
     * prescribes for an XA session. The pool has closed the session by then, and would throw another.
     */
    private static Object enlisted(JmsPoolSession session) {
        InvocationHandler handler = (self, method, arguments) -> {
            if (method.getName().equals("commit")) {
                throw new TransactionInProgressException("Only the transaction manager commits this session");
            }
            return Proxies.forward(session, method, arguments);
        };
        return Proxies.create(Enlisted.class.getClassLoader(), session, handler, Enlisted.class);
    }
}
