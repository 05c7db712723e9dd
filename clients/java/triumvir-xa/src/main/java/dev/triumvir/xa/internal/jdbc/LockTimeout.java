package dev.triumvir.xa.internal.jdbc;

import dev.triumvir.xa.internal.commit.Member;
import dev.triumvir.xa.internal.commit.Timers;
import dev.triumvir.xa.internal.support.Log;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import javax.sql.XAConnection;

/**
 * Limits how long the statements of one pooled connection wait for a lock, unless its session has a limit of its own.
 * The limit is a setting of the session, so it costs no round trip while one transaction follows another.
 */
public final class LockTimeout {
    private static final String IN_POSTGRES = "SELECT set_config('lock_timeout', '%2$s', false)"
            + " WHERE current_setting('lock_timeout')::interval = '%1$s ms'";
    private static final String IN_MARIADB =
            "SET innodb_lock_wait_timeout = IF(@@innodb_lock_wait_timeout = %s, %s, @@innodb_lock_wait_timeout)";
    private static final long MARIADB_DEFAULT_SECONDS = 50;

    public final Member member;

    private final SqlLink link;
    private boolean isInspected;
    /** Whether the session has the server's built-in default. */
    private boolean isNeeded;
    /** Whether a pooler such as PgBouncer shares the session with other clients. */
    private boolean isShared;

    private Duration current = Duration.ZERO;

    /** Takes a connection of a {@link WrappedDataSource}. */
    public LockTimeout(XAConnection connection) throws SQLException {
        member = (Member) connection.getXAResource();
        link = (SqlLink) member.link;
    }

    /** Call it before the pool lends the connection. Zero restores the default. */
    public void set(Duration limit) {
        if (limit.equals(current)) {
            return;
        }
        Timers.Timer timer = member.closeAfterCommitTimeout();
        try {
            AutoCommit.run(link.handle, alone -> {
                inspect();
                String change = link instanceof PostgresLink ? IN_POSTGRES : IN_MARIADB;
                return isNeeded && !isShared && execute(change.formatted(setting(current), setting(limit)));
            });
        } catch (SQLException e) {
            Log.warn("cannot set the lock timeout of " + member + ": " + Log.describe(e));
        } finally {
            current = limit;
            timer.cancel();
        }
    }

    /** Call it when the branch has started. Behind a pooler, it returns when that has assigned a session. */
    public void enter() throws SQLException {
        if (isShared) {
            // Neither statement takes a snapshot, so SET TRANSACTION can follow.
            execute(isNeeded ? "SET LOCAL lock_timeout = " + setting(current) : "SHOW lock_timeout");
        }
    }

    private long setting(Duration limit) {
        if (link instanceof PostgresLink) {
            return limit.toMillis();
        }
        return limit.isZero() ? MARIADB_DEFAULT_SECONDS : limit.plusMillis(999).toSeconds();
    }

    private void inspect() throws SQLException {
        if (!isInspected && link instanceof PostgresLink) {
            isNeeded = ask("current_setting('lock_timeout')").equals("0");
            isShared = !ask("pg_backend_pid()").equals(processAtLogin());
        } else if (!isInspected && link instanceof MariaDbLink) {
            isNeeded = ask("@@innodb_lock_wait_timeout").equals(Long.toString(MARIADB_DEFAULT_SECONDS));
        }
        isInspected = true;
    }

    /** A pooler makes this number up. */
    private String processAtLogin() {
        SqlLink.Call process = link.driverMethod("org.postgresql.PGConnection", "getBackendPID");
        try {
            return process == null ? "" : process.run().toString();
        } catch (ReflectiveOperationException e) {
            return "";
        }
    }

    private String ask(String expression) throws SQLException {
        return ServerSettings.read(link.handle, "select 'value', " + expression).get("value");
    }

    private boolean execute(String sql) throws SQLException {
        try (Statement statement = link.handle.createStatement()) {
            return statement.execute(sql);
        }
    }
}
