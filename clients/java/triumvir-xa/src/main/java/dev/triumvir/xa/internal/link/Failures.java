package dev.triumvir.xa.internal.link;

import dev.triumvir.xa.Outcome;
import dev.triumvir.xa.TriumvirException;
import java.sql.SQLException;
import javax.transaction.xa.XAException;

/** Reads the errors of drivers, and makes those for the transaction manager. */
public final class Failures {
    private static final int CAUSES_MAX = 10;

    private Failures() {}

    public static XAException of(int code, TriumvirException reason) {
        var error = new XAException(reason.getMessage());
        error.errorCode = code;
        error.initCause(reason);
        return error;
    }

    /** The transaction cannot go on, and nothing of it is committed. */
    public static XAException refusal(int code, String reason, boolean isTransient) {
        return of(code, new TriumvirException(reason, null, Outcome.ROLLED_BACK, isTransient, null));
    }

    public static boolean hasCode(Exception error, int code) {
        return error instanceof XAException xa && xa.errorCode == code;
    }

    /** Whether the error of a commit in one phase says that the branch is rolled back. */
    public static boolean isRollback(Exception error) {
        return (error instanceof XAException xa
                        && xa.errorCode >= XAException.XA_RBBASE
                        && xa.errorCode <= XAException.XA_RBEND)
                // PostgreSQL's driver reports a serialization failure as XAER_RMFAIL.
                || isConflict(error);
    }

    /** Whether the work can succeed in a new transaction, after this error has rolled it back. */
    public static boolean isTransient(Exception error) {
        return isConflict(error)
                || sqlState(error).startsWith("08")
                || hasCode(error, XAException.XA_RBDEADLOCK)
                || hasCode(error, XAException.XA_RBCOMMFAIL)
                || hasCode(error, XAException.XA_RBTRANSIENT);
    }

    private static boolean isConflict(Exception error) {
        String state = sqlState(error);
        return state.equals("40001") || state.equals("40P01");
    }

    /** The innermost SQLSTATE, or nothing. */
    public static String sqlState(Throwable error) {
        String state = "";
        Throwable cause = error;
        for (int depth = 0; cause != null && depth < CAUSES_MAX; depth++, cause = cause.getCause()) {
            if (cause instanceof SQLException sql && sql.getSQLState() != null) {
                state = sql.getSQLState();
            }
        }
        return state;
    }
}
