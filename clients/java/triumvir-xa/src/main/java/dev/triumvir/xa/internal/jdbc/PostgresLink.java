package dev.triumvir.xa.internal.jdbc;

import dev.triumvir.xa.internal.link.BranchId;
import dev.triumvir.xa.internal.link.Failures;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.Base64;
import java.util.Optional;
import javax.sql.XAConnection;
import javax.transaction.xa.XAException;

/** A connection to PostgreSQL. */
final class PostgresLink extends SqlLink {
    private static final String CONNECTION = "org.postgresql.core.BaseConnection";
    private static final int ALIVE_SECONDS = 5;

    private final Call cancel = driverMethod(CONNECTION, "cancelQuery");

    PostgresLink(XAConnection xa, Connection handle) throws SQLException {
        super(xa, handle);
    }

    @Override
    public void cancel() throws ReflectiveOperationException {
        if (cancel != null) {
            cancel.run();
        }
    }

    @Override
    Guard newGuard() throws SQLException {
        return new PostgresGuard(this);
    }

    @Override
    public Optional<String> inspect() throws SQLException {
        return ServerSettings.ofPostgres(handle);
    }

    /**
     * A session survives only an error from before its commit record, such as that of a deferred trigger. A proxy may
     * outlive the session, and reports that with a state of these classes.
     */
    @Override
    public boolean provesRollback(Exception error) {
        try {
            return Failures.sqlState(error).matches("(?!08|XX|40003)\\w{5}") && handle.isValid(ALIVE_SECONDS);
        } catch (SQLException e) {
            return false;
        }
    }

    /** On a read-only connection, the driver prepares the branch, and then votes read-only. */
    @Override
    public boolean prepare(BranchId branch) throws XAException {
        driver().prepare(branch);
        return true;
    }

    @Override
    public String statement(String verb, BranchId branch) {
        Base64.Encoder base64 = Base64.getEncoder();
        return verb + " PREPARED '" + BranchId.FORMAT + "_" + base64.encodeToString(branch.getGlobalTransactionId())
                + "_" + base64.encodeToString(branch.getBranchQualifier()) + "'";
    }
}
