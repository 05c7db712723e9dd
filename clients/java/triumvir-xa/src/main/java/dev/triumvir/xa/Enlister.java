package dev.triumvir.xa;

import javax.transaction.xa.XAResource;

/**
 * Connects {@link Triumvir#publish} and the other parts for adapters to the JTA transaction manager.
 *
 * <pre>{@code
 * resource -> manager.getTransaction() != null && manager.getTransaction().enlistResource(resource)
 * }</pre>
 */
@FunctionalInterface
public interface Enlister {
    /** Enlists the resource in the transaction of this thread. Returns false if there is none. */
    boolean enlist(XAResource resource) throws Exception;
}
