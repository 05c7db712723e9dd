package dev.triumvir.xa;

/**
 * Connects the workers of a saga to the JTA transaction manager.
 *
 * <pre>{@code
 * (seconds, step) -> {
 *     try {
 *         manager.setTransactionTimeout(seconds);
 *         manager.begin();
 *         step.run();
 *         manager.commit();
 *     } finally {
 *         if (manager.getTransaction() != null) {
 *             manager.rollback();
 *         }
 *     }
 * }
 * }</pre>
 */
@FunctionalInterface
public interface Transactor {
    /** Runs the step once, first in a new transaction with this timeout, and commits. Rolls back if the step throws. */
    void transact(int timeoutSeconds, Runnable step) throws Exception;
}
