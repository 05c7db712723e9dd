package dev.triumvir.xa.internal.jdbc;

import dev.triumvir.xa.internal.link.BranchId;
import dev.triumvir.xa.internal.link.Failures;
import dev.triumvir.xa.internal.link.Receipt;
import dev.triumvir.xa.internal.support.Log;
import dev.triumvir.xa.internal.support.Worker;
import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.util.Arrays;
import java.util.Base64;
import java.util.Optional;
import java.util.regex.Pattern;
import javax.sql.XAConnection;
import javax.transaction.xa.XAException;
import javax.transaction.xa.Xid;

/** A connection to PostgreSQL. */
final class PostgresLink extends SqlLink {
    private static final String CONNECTION = "org.postgresql.core.BaseConnection";
    private static final String EXECUTOR = "org.postgresql.core.QueryExecutor";
    private static final int ALIVE_SECONDS = 5;
    private static final String WAITS_AND_WARNS = "SELECT current_setting('client_min_messages') <> 'error'"
            + " AND current_setting('synchronous_commit') NOT IN ('off', 'local')";
    /** Earlier versions of pgJDBC may drop the warnings of PREPARE TRANSACTION and COMMIT PREPARED. */
    private static final int[] KEEPS_WARNINGS = {42, 7, 14};

    /** Unlike the connection, it can still cancel when it is closed. */
    private final Call executor = driverMethod(CONNECTION, "getQueryExecutor");

    private final PostgresStandby standby;
    /** As the server was when this connection began. Recovery may still be looking at the former primary. */
    private final PostgresStandby.Durability atStart;

    private final boolean keepsWarnings;

    PostgresLink(XAConnection xa, Connection handle, PostgresStandby standby) throws SQLException {
        super(xa, handle);
        this.standby = standby;
        atStart = standby.look(handle);
        int[] version = Pattern.compile("\\d{1,9}")
                .matcher(handle.getMetaData().getDriverVersion())
                .results()
                .mapToInt(number -> Integer.parseInt(number.group()))
                .toArray();
        keepsWarnings = executor != null && Arrays.compare(version, KEEPS_WARNINGS) >= 0;
    }

    private boolean hasStandby() {
        return atStart.hasStandby() || standby.latest().hasStandby();
    }

    /** A session keeps the setting that its role had at the login, but follows a reload of the server's. */
    private boolean waitsForDisk() {
        return atStart.waitsForDisk() && standby.latest().waitsForDisk();
    }

    @Override
    public Receipt receipt(boolean isOnePhase) throws SQLException {
        if (hasStandby() || (isOnePhase && !waitsForDisk())) {
            try (Statement statement = handle.createStatement()) {
                if (isOnePhase) {
                    statement.execute(PostgresStandby.WAIT_AND_WARN);
                } else if (!keepsWarnings || !waitsAndWarns(statement)) {
                    return this::awaitStandby;
                }
            }
        }
        return standby.receipt(handle);
    }

    private static boolean waitsAndWarns(Statement statement) throws SQLException {
        try (ResultSet row = statement.executeQuery(WAITS_AND_WARNS)) {
            return row.next() && row.getBoolean(1);
        }
    }

    /** The receipt's query must not begin a transaction, in which COMMIT PREPARED would fail. */
    @Override
    public void commit(Xid branch, Duration limit) throws XAException, SQLException {
        Receipt receipt = hasStandby() ? AutoCommit.run(handle, alone -> receipt(false)) : standby.receipt(handle);
        driver().commit(branch, false);
        receipt.require(limit);
    }

    @Override
    public boolean awaitStandby(Duration limit) throws SQLException {
        return standby.catchesUp(handle, limit);
    }

    @Override
    public void cancel() throws ReflectiveOperationException {
        if (executor != null) {
            Class.forName(EXECUTOR, false, handle.getClass().getClassLoader())
                    .getMethod("sendQueryCancel")
                    .invoke(executor.run());
        }
    }

    /** A session that waits for the standby outlives its connection. A cancel ends it, but can hang. */
    @Override
    public void destroy() {
        super.destroy();
        Worker.spawn("cancel", () -> Log.quietly(this::cancel));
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

    @Override
    public Optional<String> caution() {
        return standby.latest().hasFsync()
                ? Optional.empty()
                : Optional.of("runs with fsync = off, so a crash of its machine can lose prepared branches and commits."
                        + " Turn that setting on");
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
