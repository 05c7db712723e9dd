package dev.triumvir.spring.internal.guard;

import dev.triumvir.spring.internal.pools.JmsPool;
import dev.triumvir.xa.internal.support.Proxies;
import jakarta.jms.Connection;
import jakarta.jms.JMSConsumer;
import jakarta.jms.JMSContext;
import jakarta.jms.JMSProducer;
import jakarta.jms.MessageConsumer;
import jakarta.jms.MessageProducer;
import jakarta.jms.Session;
import java.util.List;
import java.util.regex.Pattern;

/** Guards the objects of JMS without XA. Inside a transaction, they may browse, but neither send nor receive. */
final class JmsGuard {
    private static final Pattern WRITES = Pattern.compile("send|publish|receive.*");
    private static final List<Class<?>> PARTS = List.of(
            Connection.class,
            Session.class,
            MessageProducer.class,
            MessageConsumer.class,
            JMSContext.class,
            JMSProducer.class,
            JMSConsumer.class);

    private JmsGuard() {}

    private static boolean isPart(Object object) {
        return PARTS.stream().anyMatch(type -> type.isInstance(object));
    }

    /** Guards a connection from {@code source}, or what comes from that. Any other object is returned as it is. */
    @SuppressWarnings("ReferenceEquality") // Only the target itself is replaced by its proxy.
    static Object of(Object object, Object source) {
        if (!isPart(object) || object instanceof Guard.Mark || object instanceof JmsPool.Enlisted) {
            return object;
        }
        return GuardProxies.guard(object, (self, method, arguments) -> {
            if (WRITES.matcher(method.getName()).matches() && Guard.isInTransaction()) {
                throw Guard.refusal(source);
            }
            Object result = Proxies.forward(object, method, arguments);
            return result == object ? self : of(result, source);
        });
    }
}
