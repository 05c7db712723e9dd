package dev.triumvir.xa;

import dev.triumvir.xa.internal.commit.Coordinator;
import dev.triumvir.xa.internal.jms.JmsLink;
import dev.triumvir.xa.internal.jms.JmsWrappers;
import dev.triumvir.xa.internal.recovery.Resource;
import jakarta.jms.XAConnectionFactory;
import java.util.Objects;
import java.util.Optional;

/** Wraps JMS connection factories. It is apart from {@link Triumvir} because the JMS API is an optional dependency. */
public final class TriumvirJms {
    private TriumvirJms() {}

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
        Resource resource = coordinator.register(name, address, () -> JmsLink.open(factory, address));
        return new JmsWrappers(coordinator, resource, address).wrap(factory);
    }

    private static Optional<String> property(Object factory, String getter) {
        try {
            return Optional.ofNullable(factory.getClass().getMethod(getter).invoke(factory))
                    .map(Object::toString);
        } catch (ReflectiveOperationException e) {
            return Optional.empty();
        }
    }
}
