package dev.triumvir.xa;

import java.sql.SQLException;

/** The database has not taken a row of an {@link Outbox}. It is unchecked, so that frameworks roll back after it. */
public final class OutboxException extends RuntimeException {
    private static final long serialVersionUID = 1;

    /** For the library, and for tests of an application's error handling. */
    public OutboxException(String message, SQLException cause) {
        super(message, cause);
    }
}
