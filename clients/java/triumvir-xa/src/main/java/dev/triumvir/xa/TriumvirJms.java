package dev.triumvir.xa;

import jakarta.jms.Connection;
import jakarta.jms.ConnectionFactory;
import jakarta.jms.ExceptionListener;
import jakarta.jms.JMSContext;
import jakarta.jms.JMSException;
import jakarta.jms.QueueConnection;
import jakarta.jms.QueueConnectionFactory;
import jakarta.jms.QueueSession;
import jakarta.jms.TopicConnection;
import jakarta.jms.TopicConnectionFactory;
import jakarta.jms.TopicSession;
import jakarta.jms.XAConnection;
import jakarta.jms.XAConnectionFactory;
import jakarta.jms.XAJMSContext;
import jakarta.jms.XAQueueConnection;
import jakarta.jms.XAQueueConnectionFactory;
import jakarta.jms.XAQueueSession;
import jakarta.jms.XASession;
import jakarta.jms.XATopicConnection;
import jakarta.jms.XATopicConnectionFactory;
import jakarta.jms.XATopicSession;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import javax.transaction.xa.XAResource;

/** Wraps JMS connection factories. It is apart from {@link Triumvir} because the JMS API is an optional dependency. */
public final class TriumvirJms {
    /** A wrapper has those of these interfaces that the provider's object has. */
    private static final List<Class<?>> TYPES = List.of(
            ConnectionFactory.class,
            QueueConnectionFactory.class,
            TopicConnectionFactory.class,
            XAConnectionFactory.class,
            XAQueueConnectionFactory.class,
            XATopicConnectionFactory.class,
            QueueConnection.class,
            TopicConnection.class,
            XAConnection.class,
            XAQueueConnection.class,
            XATopicConnection.class,
            QueueSession.class,
            TopicSession.class,
            XASession.class,
            XAQueueSession.class,
            XATopicSession.class,
            XAJMSContext.class);

    private final Coordinator coordinator;
    private final Resource resource;
    private final String location;

    private TriumvirJms(Coordinator coordinator, Resource resource, String location) {
        this.coordinator = coordinator;
        this.resource = resource;
        this.location = location;
    }

    /**
     * Wraps a factory of ActiveMQ Classic or Artemis, and starts its recovery. Give the result to the pool.
     *
     * <p>Recovery connects without arguments, so set user and password in the factory. After a timeout or a failure,
     * the whole connection is closed, and its {@code ExceptionListener} is called.
     *
     * @param name as for {@link Triumvir#wrap}
     * @throws IllegalArgumentException if the name is wrong or taken, or the factory does not tell its broker's URL
     */
    public static XAConnectionFactory wrap(Triumvir triumvir, String name, XAConnectionFactory factory) {
        Objects.requireNonNull(factory, "factory");
        String url = property(factory, "getBrokerURL")
                .or(() -> property(factory, "toURI"))
                .orElseThrow(() -> new IllegalArgumentException("cannot read the broker's URL from "
                        + factory.getClass().getName() + ": pass its address to TriumvirJms.wrap"));
        // Parameters and passwords change while the broker stays the same.
        return wrap(triumvir, name, url.replaceAll("\\?[^,)]*|(?<=://)[^/,]*@", ""), factory);
    }

    /**
     * Wraps the factory of any provider.
     *
     * @param address any text that is the same in all instances, and differs for another broker
     */
    public static XAConnectionFactory wrap(
            Triumvir triumvir, String name, String address, XAConnectionFactory factory) {
        Objects.requireNonNull(factory, "factory");
        if (address == null || address.isBlank()) {
            throw new IllegalArgumentException("the address of the broker " + name + " is empty");
        }
        Coordinator coordinator = triumvir.coordinator();
        Resource resource = coordinator.register(name, address, () -> connect(factory, address));
        return (XAConnectionFactory) new TriumvirJms(coordinator, resource, address).wrapper(factory, null);
    }

    private static Optional<String> property(Object factory, String getter) {
        try {
            return Optional.ofNullable(factory.getClass().getMethod(getter).invoke(factory))
                    .map(Object::toString);
        } catch (ReflectiveOperationException e) {
            return Optional.empty();
        }
    }

    private static Link connect(XAConnectionFactory factory, String location) throws JMSException {
        XAConnection connection = factory.createXAConnection();
        try {
            return new JmsLink(connection.createXASession().getXAResource(), location, connection);
        } catch (JMSException | RuntimeException e) {
            Log.quietly(connection::close);
            throw e;
        }
    }

    /** Wraps a factory, a connection, a context, or a session of the connection {@code parent}. */
    private Object wrapper(Object target, Object parent) {
        Member member = target instanceof XASession session
                ? member(session.getXAResource(), (AutoCloseable) parent)
                : target instanceof XAJMSContext context ? member(context.getXAResource(), context) : null;
        Class<?>[] types =
                TYPES.stream().filter(type -> type.isInstance(target)).toArray(Class<?>[]::new);
        return Proxies.of(
                "Triumvir wrapper of " + resource.name(),
                (self, method, arguments) -> {
                    String name = method.getName();
                    if (name.equals("getXAResource")) {
                        return member;
                    }
                    Object result = Proxies.forward(target, method, arguments);
                    boolean isXa = result instanceof XAConnection
                            || result instanceof XASession
                            || result instanceof XAJMSContext;
                    return result == target
                            ? self
                            : isXa && name.startsWith("create") ? wrapper(result, target) : result;
                },
                types);
    }

    private Member member(XAResource driver, AutoCloseable connection) {
        var link = new JmsLink(driver, location, connection);
        return new Member(coordinator, resource, link, link::destroy);
    }

    /** A session, with its {@link Connection}, or a {@link JMSContext}. */
    private record JmsLink(XAResource driver, String location, AutoCloseable connection) implements Link {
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
}
