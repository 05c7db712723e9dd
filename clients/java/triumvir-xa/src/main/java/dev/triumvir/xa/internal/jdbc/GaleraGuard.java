package dev.triumvir.xa.internal.jdbc;

import dev.triumvir.xa.internal.link.BranchId;
import dev.triumvir.xa.internal.link.Failures;
import dev.triumvir.xa.internal.support.Proxies;
import java.lang.reflect.Method;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.regex.Pattern;
import javax.transaction.xa.XAException;
import javax.transaction.xa.XAResource;

/**
 * Galera has no XA, and MariaDB with a binary log has no durable XA commit in one phase. So the branch of a local step is
 * an ordinary transaction there, in which the server obeys a COMMIT.
 * The proxies refuse the usual statements that end it, and a savepoint shows whether another one has. Until
 * {@link #begin}, this is the guard of any MariaDB or MySQL.
 */
final class GaleraGuard extends Guard {
    private static final int NO_SUCH_SAVEPOINT = 1305;
    private static final Pattern END = Pattern.compile("(?i)(?:commit|rollback(?!\\s++(?:work\\s++)?to\\b)"
            + "|begin(?:\\s++work)?$|start\\s++transaction|lock\\s++tables?|alter|rename|truncate"
            + "|(?:create|drop)(?!\\s++(?:or\\s++replace\\s++)?(?:temporary|prepare)\\b))\\b");

    private final Connection handle;
    /** Ends the ordinary transaction in place of the driver's resource. Null while there is none. */
    private volatile XAResource resource;

    private volatile boolean hadAutoCommit;
    /** The last error at which the server may have rolled back by itself, or null. */
    private volatile SQLException conflict;

    private volatile boolean hasDrawn;

    GaleraGuard(Connection handle, boolean mayReconnect) {
        super(mayReconnect);
        this.handle = handle;
    }

    void begin() throws SQLException {
        conflict = null;
        hadAutoCommit = handle.getAutoCommit();
        // Otherwise, each statement after a deadlock that the application has caught would commit by itself.
        handle.setAutoCommit(false);
        execute("START TRANSACTION");
        execute("SAVEPOINT triumvir_guard");
        resource = (XAResource) Proxies.of("a transaction without XA", (self, method, all) -> onXa(method), XAResource.class);
    }

    XAResource resourceOr(XAResource ofDriver) {
        XAResource own = resource;
        return own == null ? ofDriver : own;
    }

    private Object onXa(Method method) throws XAException {
        try {
            switch (method.getName()) {
                case "end" -> {}
                case "commit" -> execute("COMMIT AND NO CHAIN NO RELEASE");
                case "rollback" -> execute("ROLLBACK AND NO CHAIN NO RELEASE");
                default -> throw new XAException(XAException.XAER_PROTO);
            }
            return null;
        } catch (SQLException e) {
            throw Failures.ofDriver(e);
        }
    }

    @Override
    boolean isNeeded() {
        return resource != null;
    }

    /** Only the first statement counts, because {@link SqlText} does not know all of MariaDB's quotes. */
    @Override
    boolean endsBranch(String sql) {
        return isNeeded() && SqlText.statements(sql, true).stream().limit(1).anyMatch(one -> END.matcher(one).lookingAt());
    }

    @Override
    String endings() {
        return "COMMIT, ROLLBACK or a statement that commits";
    }

    @Override
    boolean watches(String sql) {
        return super.watches(sql) || Sequences.mayDraw(sql);
    }

    @Override
    void started(BranchId branch) {
        super.started(branch);
        hasDrawn = false;
    }

    @Override
    void before(String sql) {
        if (Sequences.mayDraw(sql)) {
            hasDrawn = true;
        }
    }

    /** Whether the branch may have drawn from a sequence since the last call. */
    boolean takeDraw() {
        boolean result = hasDrawn;
        hasDrawn = false;
        return result;
    }

    @Override
    void afterError(SQLException error) {
        if (isNeeded() && (Failures.isRollback(error) || Failures.isLockTimeout(error))) {
            conflict = error;
        }
    }

    @Override
    void finish() throws SQLException {
        super.finish();
        release();
    }

    /** Releases the savepoint, and throws if that is gone. */
    void release() throws SQLException {
        try {
            if (isNeeded()) {
                execute("RELEASE SAVEPOINT triumvir_guard");
            }
        } catch (SQLException e) {
            if (e.getErrorCode() != NO_SUCH_SAVEPOINT) {
                throw e;
            }
            throw conflict == null ? new Failures.Leak() : conflict;
        }
    }

    @Override
    void released() throws SQLException {
        if (isNeeded()) {
            resource = null;
            handle.setAutoCommit(hadAutoCommit);
        }
    }

    private void execute(String sql) throws SQLException {
        try (Statement statement = handle.createStatement()) {
            statement.execute(sql);
        }
    }
}
