package dev.triumvir.spring.internal.pools;

import dev.triumvir.spring.internal.support.Narayana;
import dev.triumvir.xa.internal.support.Proxies;
import jakarta.jms.IllegalStateRuntimeException;
import jakarta.jms.JMSConsumer;
import jakarta.jms.JMSContext;
import jakarta.jms.JMSProducer;
import jakarta.jms.MessageConsumer;
import jakarta.jms.MessageProducer;
import java.util.concurrent.atomic.AtomicReference;
import java.util.regex.Pattern;

/**
 * The pool enlists a session only when it opens it. These proxies keep a session that was opened outside a transaction
 * from sending and receiving inside one, because that work would commit by itself.
 */
final class OlderSessions {
    private static final Pattern WRITES = Pattern.compile("send|publish|receive.*");

    private OlderSessions() {}

    /** Guards a session that has not enlisted, or one of its producers and consumers. */
    static Object guard(Object target) {
        return Proxies.like(target, (self, method, arguments) -> {
            if (WRITES.matcher(method.getName()).matches() && Narayana.isInTransaction()) {
                Narayana.doom();
                throw new IllegalStateRuntimeException("This JMS session was opened before the transaction, whose"
                        + " rollback would not cover its work. Open the session inside the transaction.");
            }
            Object result = Proxies.forward(target, method, arguments);
            return result == target ? self : guardIfWorker(result);
        });
    }

    /** A context opens its session when it first creates something, so only that call tells whether it enlists. */
    static JMSContext watch(JMSContext context) {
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
            return isEnlisted.get() ? result : guardIfWorker(result);
        });
    }

    private static Object guardIfWorker(Object object) {
        boolean isWorker = object instanceof MessageProducer
                || object instanceof MessageConsumer
                || object instanceof JMSProducer
                || object instanceof JMSConsumer;
        return isWorker ? guard(object) : object;
    }
}
