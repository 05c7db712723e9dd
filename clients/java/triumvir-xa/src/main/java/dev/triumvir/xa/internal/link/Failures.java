package dev.triumvir.xa.internal.link;

import dev.triumvir.xa.Outcome;
import dev.triumvir.xa.TriumvirException;
import java.sql.SQLException;
import java.sql.SQLTransientConnectionException;
import java.util.function.Predicate;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import javax.transaction.xa.XAException;

/** Reads the errors of drivers, and makes those for the transaction manager. */
public final class Failures {
    private static final int CAUSES_MAX = 10;
    private static final int DUPLICATE_ENTRY = 1062;
    private static final int DUPLICATE_ENTRY_WITH_KEY_NAME = 1586;
    private static final String LOCK_NOT_AVAILABLE = "55P03";
    private static final int LOCK_WAIT_TIMEOUT = 1205;
    /** MariaDB and MySQL have these in place of PostgreSQL's class 53. Their SQLSTATE says nothing. */
    private static final int DISK_FULL = 1021;

    private static final int TABLE_FULL = 1114;
    /** Agroal's error has no class and no code of its own. */
    private static final Pattern AGROAL_TIMEOUT = Pattern.compile("(Sorry, a|A)cquisition timeout.*");

    /** The code of a local step has ended its transaction. Each retry could commit the same work again. */
    public static final class Leak extends SQLException {
        private static final long serialVersionUID = 1;

        public Leak() {
            super("the step's code has committed or rolled back, so its work may be committed without a marker", "2D000");
        }
    }

    private Failures() {}

    /** The error of a statement that stands in for an XA call. */
    public static XAException ofDriver(SQLException cause) {
        var error = new XAException(cause.getMessage());
        error.errorCode = XAException.XAER_RMFAIL;
        error.initCause(cause);
        return error;
    }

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

    /**
     * Null if the error is no heuristic outcome. XA_RB* is none: MariaDB answers so for a branch that has only read.
     */
    public static String heuristic(Exception error) {
        return switch (error instanceof XAException xa ? xa.errorCode : 0) {
            case XAException.XA_HEURCOM -> "heuristic commit";
            case XAException.XA_HEURRB -> "heuristic rollback";
            case XAException.XA_HEURMIX -> "heuristic outcome, partly committed";
            case XAException.XA_HEURHAZ -> "heuristic outcome, perhaps committed";
            default -> null;
        };
    }

    /** Whether the work can succeed in a new transaction, after this error has rolled it back. */
    public static boolean isTransient(Exception error) {
        return isConflict(error)
                || sqlState(error).startsWith("08")
                || anyCause(error, cause -> cause instanceof SQLException sql && lacksResources(sql))
                || hasCode(error, XAException.XA_RBDEADLOCK)
                || hasCode(error, XAException.XA_RBCOMMFAIL)
                || hasCode(error, XAException.XA_RBTRANSIENT);
    }

    private static boolean lacksResources(SQLException error) {
        String state = String.valueOf(error.getSQLState());
        int code = error.getErrorCode();
        return state.startsWith("53") || (state.equals("HY000") && (code == DISK_FULL || code == TABLE_FULL));
    }

    private static boolean isConflict(Exception error) {
        String state = sqlState(error);
        return state.equals("40001") || state.equals("40P01");
    }

    public static boolean isLockTimeout(SQLException error) {
        return LOCK_NOT_AVAILABLE.equals(error.getSQLState()) || error.getErrorCode() == LOCK_WAIT_TIMEOUT;
    }

    /** Whether one of its causes has ended a wait for a lock or for a connection. */
    public static boolean isBlocked(Throwable error) {
        return anyCause(error, cause -> cause instanceof SQLException sql && (isLockTimeout(sql) || isPoolTimeout(sql)));
    }

    /** MariaDB's driver uses the same class for some errors of the server, which have a code. */
    private static boolean isPoolTimeout(SQLException error) {
        return (error instanceof SQLTransientConnectionException && error.getErrorCode() == 0)
                || AGROAL_TIMEOUT.matcher(String.valueOf(error.getMessage())).matches();
    }

    /** Also inside the exception of a framework or of the transaction manager. */
    public static boolean isUniqueViolation(Throwable error) {
        return anyCause(error, cause -> cause instanceof SQLException sql && isDuplicate(sql));
    }

    private static boolean isDuplicate(SQLException error) {
        int code = error.getErrorCode();
        return "23505".equals(error.getSQLState())
                || ("23000".equals(error.getSQLState())
                        && (code == DUPLICATE_ENTRY || code == DUPLICATE_ENTRY_WITH_KEY_NAME));
    }

    /** Searches an exception, its causes and their suppressed exceptions. */
    public static boolean anyCause(Throwable error, Predicate<Throwable> test) {
        return anyCause(error, test, CAUSES_MAX);
    }

    private static boolean anyCause(Throwable error, Predicate<Throwable> test, int depth) {
        return depth > 0
                && (test.test(error)
                        || Stream.concat(Stream.ofNullable(error.getCause()), Stream.of(error.getSuppressed()))
                                .anyMatch(cause -> anyCause(cause, test, depth - 1)));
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
