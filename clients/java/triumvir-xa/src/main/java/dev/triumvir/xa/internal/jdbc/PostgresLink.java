package dev.triumvir.xa.internal.jdbc;

import dev.triumvir.xa.internal.link.BranchId;
import dev.triumvir.xa.internal.link.Failures;
import dev.triumvir.xa.internal.link.Receipt;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Base64;
import java.util.Optional;
import java.util.regex.Pattern;
import javax.sql.XAConnection;
import javax.transaction.xa.XAException;

/** A connection to PostgreSQL. */
final class PostgresLink extends SqlLink {
    private static final String CONNECTION = "org.postgresql.core.BaseConnection";
    private static final int ALIVE_SECONDS = 5;
    private static final Pattern SKIPS_STANDBY =
            Pattern.compile("(?i)synchronous_commit[\\s'\",=]++(?:to[\\s']++)?(?:off|local|false|no|0|\\?)");

    private final Call cancel = driverMethod(CONNECTION, "cancelQuery");
    private final PostgresStandby standby;
    /** Whether the session may have lowered {@code synchronous_commit}. Recovery sees only its own setting. */
    private volatile boolean maySkipStandby;

    PostgresLink(XAConnection xa, Connection handle, PostgresStandby standby) throws SQLException {
        super(xa, handle);
        this.standby = standby;
    }

    @Override
    void sends(String sql) {
        if (SKIPS_STANDBY.matcher(sql).find()) {
            maySkipStandby = true;
        }
    }

    @Override
    public Receipt receipt(boolean isOnePhase) throws SQLException {
        return maySkipStandby && !isOnePhase && standby.isConfigured() ? this::awaitStandby : standby.receipt(handle);
    }

    @Override
    public boolean awaitStandby(Duration limit) throws SQLException {
        return standby.catchesUp(handle, limit);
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
        standby.look(handle);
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
