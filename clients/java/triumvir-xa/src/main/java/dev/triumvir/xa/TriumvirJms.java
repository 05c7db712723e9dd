package dev.triumvir.xa;

import jakarta.jms.XAConnectionFactory;

/** Wraps JMS connection factories. It is apart from {@link Triumvir} because the JMS API is optional. */
@SuppressWarnings("DoNotCallSuggester")
public final class TriumvirJms {
    private TriumvirJms() {}

    /** Wraps a factory of ActiveMQ Classic or Artemis, and starts its recovery. Give the result to the pool. */
    public static XAConnectionFactory wrap(Triumvir triumvir, String name, XAConnectionFactory factory) {
        throw new UnsupportedOperationException();
    }

    /** Wraps any factory. The address names the broker, and is the same in all instances. */
    public static XAConnectionFactory wrap(Triumvir triumvir, String name, String address, XAConnectionFactory factory) {
        throw new UnsupportedOperationException();
    }
}
