package dev.triumvir.xa.internal.jms;

/** The wrapper of a connection has this interface, so that the starter's pool can give up a broker that hangs. */
public interface Abortable {
    /** Closes the connection, frees the threads that wait for its broker, and calls its exception listener. */
    void abort();
}
