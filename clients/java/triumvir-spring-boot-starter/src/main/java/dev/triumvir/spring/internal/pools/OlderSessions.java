package dev.triumvir.spring.internal.pools;

import dev.triumvir.spring.internal.support.Narayana;
import dev.triumvir.xa.internal.support.Log;
import dev.triumvir.xa.internal.support.Proxies;
import jakarta.jms.JMSConsumer;
import jakarta.jms.JMSContext;
import jakarta.jms.JMSProducer;
import jakarta.jms.MessageConsumer;
import jakarta.jms.MessageProducer;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicReference;
import java.util.regex.Pattern;

/**
 * The pool enlists a session only when it opens it. These proxies warn once if a session that was opened outside a
 * transaction sends or receives inside one. They refuse nothing, because a program may want that work to stay outside.
 */
final class OlderSessions {
    private static final Pattern WRITES = Pattern.compile("send|publish|receive.*");

    private final AtomicBoolean hasWarned = new AtomicBoolean();

    /** Watches a session that has not enlisted, or one of its producers and consumers. */
    @SuppressWarnings("ReferenceEquality") // Only the target itself is replaced by its proxy.
    Object watchOlder(Object target) {
        return Proxies.like(target, (self, method, arguments) -> {
            if (WRITES.matcher(method.getName()).matches() && Narayana.isActive() && !hasWarned.getAndSet(true)) {
                Log.warn("A JMS session was opened before the transaction, whose rollback will not cover its work."
                        + " Open the session inside the transaction, or give its listener container the JTA"
                        + " transaction manager. For work that is meant to stay outside, use"
                        + " nonXaJmsConnectionFactory.");
            }
            Object result = Proxies.forward(target, method, arguments);
            return result == target ? self : watchIfWorker(result);
        });
    }

    /** A context opens its session when it first creates something, so only that call tells whether it enlists. */
    JMSContext watch(JMSContext context) {
        var isEnlisted = new AtomicReference<Boolean>();
        return (JMSContext) Proxies.like(context, (self, method, arguments) -> {
            Object result = Proxies.forward(context, method, arguments);
            if (!method.getName().startsWith("create")) {
                return result;
            }
            if (result instanceof JMSContext further) {
                return watch(further);
            }
            isEnlisted.compareAndSet(null, Narayana.isActive());
            return isEnlisted.get() ? result : watchIfWorker(result);
        });
    }

    private Object watchIfWorker(Object object) {
        boolean isWorker = object instanceof MessageProducer
                || object instanceof MessageConsumer
                || object instanceof JMSProducer
                || object instanceof JMSConsumer;
        return isWorker ? watchOlder(object) : object;
    }
}
