package dev.triumvir.xa.internal.jdbc;

import dev.triumvir.xa.internal.commit.OuterTransaction;
import dev.triumvir.xa.internal.link.Failures;
import dev.triumvir.xa.internal.recovery.Resource;
import dev.triumvir.xa.internal.support.Log;
import dev.triumvir.xa.internal.support.Proxies;
import java.lang.reflect.Method;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.sql.Statement;
import java.util.UUID;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.AtomicReference;
import java.util.regex.Pattern;
import javax.sql.XAConnection;
import javax.transaction.xa.XAException;
import javax.transaction.xa.XAResource;

/**
 * Stands in for a driver's connection inside an {@link OuterTransaction}. Each branch, each local transaction and each
 * statement in autocommit mode is a savepoint on the real connection.
 */
final class Savepoints extends Guard {
    private static final AtomicLong NAMES = new AtomicLong();
    private static final Pattern SETS_ISOLATION =
            Pattern.compile("(?i)\\s*set\\s+transaction\\s[\\w\\s,]*(?:isolation|deferrable)[\\w\\s,]*;?\\s*");

    private final OuterTransaction outer;
    private final SqlLink real;
    private final Connection handle;
    private final AtomicReference<Savepoint> open = new AtomicReference<>();
    private volatile boolean autoCommit = true;
    private volatile boolean isInBranch;
    /** Whether its branch belongs to the test's own JTA transaction, which must not keep the workers waiting. */
    private volatile boolean isOfTest;

    private volatile boolean isClosed;

    private Savepoints(OuterTransaction outer, SqlLink real) {
        super(false);
        this.outer = outer;
        this.real = real;
        handle = (Connection) Proxies.like(real.handle, this::onConnection);
    }

    static SqlLink open(OuterTransaction outer, Resource resource, OuterTransaction.Opener opener) throws SQLException {
        outer.enter();
        try {
            var own = new Savepoints(outer, (SqlLink) outer.link(resource, () -> begun((SqlLink) opener.open())));
            var xa = (XAConnection) Proxies.of("savepoints", own::onXa, XAConnection.class, XAResource.class);
            return new SqlLink(xa, own.handle, own.real, own);
        } finally {
            outer.leave();
        }
    }

    private static SqlLink begun(SqlLink real) throws SQLException {
        real.handle.setAutoCommit(false);
        if (real instanceof MariaDbLink) {
            try (Statement statement = real.handle.createStatement()) {
                // The server then refuses each statement that would commit, such as CREATE TABLE.
                statement.execute("XA START '" + UUID.randomUUID() + "'");
            }
        }
        return real;
    }

    /** In PostgreSQL, a savepoint fails after a statement has failed, as the prepare would. */
    @Override
    void finish() throws SQLException {
        super.finish();
        if (open.get() != null) {
            real.handle.setSavepoint("triumvir_probe");
        }
    }

    private Object onXa(Object self, Method method, Object[] arguments) throws XAException {
        try {
            switch (method.getName()) {
                case "start" -> {
                    isInBranch = true;
                    isOfTest = outer.isCurrent.getAsBoolean();
                }
                case "commit", "rollback", "close" -> {
                    if (method.getName().equals("close")) {
                        isClosed = true;
                    }
                    end(method.getName().equals("commit"));
                    isInBranch = false;
                    isOfTest = false;
                }
                default -> {}
            }
        } catch (SQLException e) {
            throw Failures.refusal(XAException.XAER_RMFAIL, Log.describe(e), false);
        }
        return switch (method.getName()) {
            case "getXAResource" -> self;
            case "prepare" -> XAResource.XA_OK;
            case "setTransactionTimeout" -> false;
            default -> null;
        };
    }

    private Object onConnection(Object self, Method method, Object[] arguments) throws Throwable {
        String name = method.getName();
        switch (name.equals("rollback") && arguments != null ? "rollbackToSavepoint" : name) {
            case "getAutoCommit" -> {
                return autoCommit && !isInBranch;
            }
            case "isValid" -> {
                return !isClosed && !real.handle.isClosed();
            }
            case "setAutoCommit" -> {
                autoCommit = (Boolean) arguments[0];
                if (autoCommit) {
                    end(true);
                }
            }
            case "commit", "rollback" -> end(name.equals("commit"));
            // These would affect the whole outer transaction.
            case "close", "abort", "setReadOnly", "setTransactionIsolation" -> {}
            case "setSavepoint" -> {
                return run(real.handle, method, arguments);
            }
            default -> {
                screen(method, arguments);
                Object result = Proxies.forward(real.handle, method, arguments);
                return result instanceof Statement ? watched(result) : result;
            }
        }
        return null;
    }

    private Object watched(Object statement) {
        return Proxies.like(statement, (self, method, arguments) -> {
            screen(method, arguments);
            if (method.getName().startsWith("execute")) {
                return run(statement, method, arguments);
            }
            return method.getName().equals("getConnection") ? handle : Proxies.forward(statement, method, arguments);
        });
    }

    /** Refuses SQL that would end the outer transaction, and replaces SQL that would set its isolation level. */
    private void screen(Method method, Object[] arguments) throws SQLException {
        if (arguments != null
                && arguments[0] instanceof String sql
                && method.getName().matches("prepare.*|execute.*|addBatch")) {
            if (real.guard().endsBranch(sql)) {
                throw fail(new SQLException(real.guard().endings() + " would end the test's transaction", "2D000"));
            }
            if (SETS_ISOLATION.matcher(sql).matches()) {
                arguments[0] =
                        real instanceof PostgresLink ? "DO 'BEGIN END'" : real instanceof MariaDbLink ? "DO 0" : sql;
            }
        }
    }

    private Object run(Object target, Method method, Object[] arguments) throws Throwable {
        boolean isAlone = isOfTest || handle.getAutoCommit();
        if (open.get() == null) {
            outer.enter();
            try {
                open.set(real.handle.setSavepoint("triumvir_" + NAMES.incrementAndGet()));
            } catch (SQLException | RuntimeException e) {
                outer.leave();
                throw e;
            }
        }
        boolean hasSucceeded = false;
        try {
            if (isClosed) {
                throw new SQLException("the connection's transaction or its test has ended", "08003");
            }
            Object result = Proxies.forward(target, method, arguments);
            hasSucceeded = true;
            return result;
        } finally {
            if (isAlone || isClosed) {
                end(hasSucceeded && !isClosed);
            }
        }
    }

    private void end(boolean keepsWork) throws SQLException {
        Savepoint savepoint = open.getAndSet(null);
        if (savepoint == null) {
            return;
        }
        try {
            if (!keepsWork) {
                real.handle.rollback(savepoint);
            }
            real.handle.releaseSavepoint(savepoint);
        } catch (SQLException e) {
            Log.quietly(() -> real.handle.rollback(savepoint));
            throw e;
        } finally {
            outer.leave();
        }
    }
}
