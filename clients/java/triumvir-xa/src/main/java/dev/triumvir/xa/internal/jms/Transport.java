package dev.triumvir.xa.internal.jms;

import dev.triumvir.xa.internal.support.Log;

/** The socket below a JMS connection. JMS has no call that closes it without an answer from the broker. */
final class Transport {
    private static final String KNOWN_CLIENTS = "org.apache.activemq.";

    private Transport() {}

    /** Fails all calls that wait for Artemis or ActiveMQ Classic. {@code driver} is the resource of a context. */
    static void cut(Object connection, Object driver) {
        // Artemis, from a connection and from a context.
        call(connection, "getInitialSession", "getConnection", "destroy");
        call(driver, "getConnection", "destroy");
        // ActiveMQ Classic.
        call(connection, "getTransport", "stop");
    }

    /** Calls each method on the result of the one before, as far as they exist. */
    private static void call(Object first, String... methods) {
        if (first != null && first.getClass().getName().startsWith(KNOWN_CLIENTS)) {
            Log.quietly(() -> {
                Object target = first;
                for (String method : methods) {
                    target = target.getClass().getMethod(method).invoke(target);
                }
            });
        }
    }
}
