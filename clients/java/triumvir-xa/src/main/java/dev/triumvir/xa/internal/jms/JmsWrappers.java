package dev.triumvir.xa.internal.jms;

import dev.triumvir.xa.internal.commit.Coordinator;
import dev.triumvir.xa.internal.commit.Member;
import dev.triumvir.xa.internal.recovery.Resource;
import dev.triumvir.xa.internal.support.Log;
import dev.triumvir.xa.internal.support.Proxies;
import jakarta.jms.ConnectionFactory;
import jakarta.jms.QueueConnection;
import jakarta.jms.QueueConnectionFactory;
import jakarta.jms.QueueSession;
import jakarta.jms.TopicConnection;
import jakarta.jms.TopicConnectionFactory;
import jakarta.jms.TopicSession;
import jakarta.jms.TransactionInProgressException;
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
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Stream;
import javax.transaction.xa.XAResource;

/** Makes the wrappers of one connection factory, and of its connections, sessions and contexts. */
public final class JmsWrappers {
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

    public JmsWrappers(Coordinator coordinator, Resource resource, String location) {
        this.coordinator = coordinator;
        this.resource = resource;
        this.location = location;
    }

    public XAConnectionFactory wrap(XAConnectionFactory factory) {
        return (XAConnectionFactory) wrapper(factory, null, Set.of());
    }

    /** Wraps a factory, a connection, a context, or a session of the connection {@code parent}. */
    @SuppressWarnings("ReferenceEquality") // Only the target itself is replaced by its proxy.
    private Object wrapper(Object target, Object parent, Set<Member> ofParent) {
        Member member = target instanceof XASession session
                ? member(session.getXAResource(), (AutoCloseable) parent)
                : target instanceof XAJMSContext context ? member(context.getXAResource(), context) : null;
        // Those whose commits a close must not cut short. Sessions and contexts also count for their connection.
        Set<Member> members = ConcurrentHashMap.newKeySet();
        boolean hasConnection = member != null && !(parent instanceof XAConnectionFactory);
        if (member != null) {
            members.add(member);
        }
        if (hasConnection) {
            ofParent.add(member);
        }
        Log.Step close = () -> {
            if (hasConnection) {
                ofParent.remove(member);
            }
            ((AutoCloseable) target).close();
        };
        Class<?>[] types = Stream.concat(
                        TYPES.stream().filter(type -> type.isInstance(target)),
                        target instanceof XAConnection ? Stream.of(Abortable.class) : Stream.empty())
                .toArray(Class<?>[]::new);
        return Proxies.of(
                "Triumvir wrapper of " + resource.name(),
                (self, method, arguments) -> {
                    String name = method.getName();
                    if (name.equals("getXAResource")) {
                        return member;
                    }
                    if (method.getDeclaringClass() == Abortable.class) {
                        JmsLink.destroy((AutoCloseable) target, null);
                        return null;
                    }
                    if (name.equals("close")) {
                        closeAfterCommits(members, close);
                        return null;
                    }
                    if (target instanceof XASession && (name.equals("commit") || name.equals("rollback"))) {
                        // Spring calls commit afterwards, and ignores only this. A closed session would throw another.
                        throw new TransactionInProgressException("only the transaction manager may " + name);
                    }
                    Object result = Proxies.forward(target, method, arguments);
                    boolean isXa = result instanceof XAConnection
                            || result instanceof XASession
                            || result instanceof XAJMSContext;
                    return result == target
                            ? self
                            : isXa && name.startsWith("create") ? wrapper(result, target, members) : result;
                },
                types);
    }

    private static void closeAfterCommits(Set<Member> members, Log.Step close) throws Exception {
        if (members.stream().anyMatch(Member::isCondemned)) {
            // Triumvir has closed the connection. The transaction may have committed, and must not seem to fail.
            Log.quietly(close);
        } else if (members.stream().noneMatch(member -> member.defer(() -> closeAfterCommits(members, close)))) {
            close.run();
        }
    }

    private Member member(XAResource driver, AutoCloseable connection) {
        var link = new JmsLink(driver, location, connection);
        resource.reached(link.site());
        return new Member(coordinator, resource, link, link::destroy);
    }
}
