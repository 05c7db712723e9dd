package dev.triumvir.spring.internal.guard;

import dev.triumvir.spring.internal.support.Narayana;
import org.springframework.dao.InvalidDataAccessApiUsageException;

/** What all guards share. A guard is a proxy around an object without XA, which refuses writes in a transaction. */
public final class Guard {
    /** Every guard implements it. It is public for proxies in other packages. */
    public interface Mark {}

    private Guard() {}

    /** Whether this thread works in a transaction, also in one that its timeout has rolled back. */
    public static boolean isInTransaction() {
        return Narayana.isInTransaction();
    }

    /** The transaction rolls back, also if the application catches this error. */
    static RuntimeException refusal(Object source) {
        Narayana.doom();
        return new InvalidDataAccessApiUsageException("A " + source.getClass().getName() + " without XA may only read "
                + "inside a distributed transaction, whose rollback would not cover its work. Use one that the starter "
                + "has made. If it is meant to commit on its own, list its bean, or the bean that holds it, in "
                + "triumvir.non-xa-beans, and inject that with @Qualifier.");
    }
}
