package dev.triumvir.xa.internal.jdbc;

import dev.triumvir.xa.internal.link.BranchId;
import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.sql.Wrapper;
import java.util.List;
import java.util.regex.Pattern;

/**
 * PostgreSQL obeys a COMMIT or ROLLBACK in a branch. So the proxies refuse them, at no cost. Before the application
 * gets an object of the driver, a {@link PostgresTap} begins to do the same inside the driver.
 *
 * <p>If a text is doubtful, or the tap is not possible, the server guards the branch with a cursor: a COMMIT evaluates
 * it and fails, and after a ROLLBACK it cannot be closed.
 *
 * <p>The cursor takes the transaction's snapshot. So it waits for the first statement that takes one anyway, and SET
 * TRANSACTION and LOCK TABLE can come before it.
 */
final class PostgresGuard extends Guard implements PostgresTap.Watcher {
    private static final String CONNECTION = "org.postgresql.core.BaseConnection";
    private static final String FAILS_AT_COMMIT =
            "SELECT ('COMMIT inside a distributed transaction, backend ' || pg_catalog.pg_backend_pid()::text)::int";
    /** Tells the transactions of a session apart, whatever becomes of their savepoints. */
    private static final String BEGAN = "SELECT extract(epoch FROM pg_catalog.now())::text";

    private static final Pattern NO_SNAPSHOT = Pattern.compile(
            "(?i)(?:set|reset|show|lock|begin|start|savepoint|release|rollback|listen|unlisten|notify)\\b");
    private static final Pattern DROPS_CURSOR = Pattern.compile("(?i)(?:rollback|close\\s++all)\\b");
    private static final Pattern END_WORD = Pattern.compile("(?i)\\b(?:commit|end|abort|rollback)\\b");

    private final SqlLink link;
    private final Connection driver;
    /** Both are null with another driver than pgJDBC. */
    private final SqlLink.Call state;

    private final SqlLink.Call hasStandardStrings;
    /** Whether the application may have kept the driver's own connection, which has no tap. */
    private volatile boolean isKept;

    private volatile Exception tapFailure;
    private volatile boolean isTapped;
    /** Whether the SQL that the tap sees is the application's, in a branch. */
    private volatile boolean isWatching;

    private volatile Progress branch = new Progress(null);

    /** What has happened in one branch. */
    private static final class Progress {
        final BranchId id;
        boolean wasOpen;
        boolean hasSnapshot;
        boolean isExposed;
        boolean wasAutoCommit;
        /** The result of {@link #BEGAN}. Null until the cursor is declared. */
        String began;

        Progress(BranchId id) {
            this.id = id;
        }

        String cursor() {
            return "triumvir_" + id.transaction().replace("-", "");
        }
    }

    PostgresGuard(SqlLink link) throws SQLException {
        super(false);
        this.link = link;
        driver = link.handle.unwrap(Connection.class);
        state = link.driverMethod(CONNECTION, "getTransactionState");
        hasStandardStrings = link.driverMethod(CONNECTION, "getStandardConformingStrings");
        isKept = state == null;
    }

    @Override
    boolean isNeeded() {
        return true;
    }

    @Override
    boolean endsBranch(String sql) {
        for (String statement : statements(sql)) {
            if (SqlText.isEnd(statement)) {
                return true;
            }
        }
        return false;
    }

    /** The driver never reconnects, and a function can raise any SQLSTATE. */
    @Override
    boolean losesBranch(SQLException error) {
        return false;
    }

    @Override
    void started(BranchId id) {
        super.started(id);
        branch = new Progress(id);
        branch.wasOpen = !isIdle();
        isWatching = true;
        if (isTapped) {
            orFail(this::leaveAutoCommit);
        }
    }

    @Override
    public void sending(List<String> texts) throws SQLException {
        if (isWatching) {
            if (texts.stream().anyMatch(this::endsBranch)) {
                throw fail(new SQLException(endings() + REFUSAL, "2D000"));
            }
            before(String.join(SEPARATOR, texts));
        }
    }

    @Override
    public void sent(List<String> texts) throws SQLException {
        if (isWatching) {
            after(String.join(SEPARATOR, texts));
        }
    }

    @Override
    void before(String sql) throws SQLException {
        checkNotEnded();
        if (branch.began == null && (isKept || branch.isExposed || isDoubtful(sql))) {
            List<String> statements = statements(sql);
            if (!statements.isEmpty() && takesSnapshot(statements.get(0))) {
                declare();
            }
        }
    }

    @Override
    void after(String sql) throws SQLException {
        checkNotEnded();
        if (branch.began == null) {
            branch.hasSnapshot = branch.hasSnapshot || statements(sql).stream().anyMatch(PostgresGuard::takesSnapshot);
            if (branch.hasSnapshot && (isKept || branch.isExposed)) {
                declare();
            }
        } else if (statements(sql).stream()
                .anyMatch(one -> DROPS_CURSOR.matcher(one).lookingAt())) {
            redeclare();
        }
    }

    @Override
    boolean mayExpose(boolean isInBranch) {
        if (!isTapped && tapFailure == null && state != null) {
            try {
                PostgresTap.install(driver, this);
                isTapped = true;
            } catch (ReflectiveOperationException | SQLException | RuntimeException e) {
                tapFailure = e;
            }
            if (isTapped && isInBranch) {
                orFail(this::leaveAutoCommit);
            }
        }
        return isTapped;
    }

    /** A connection, a statement or a result set can do work of its own at once. An array is only a way to them. */
    @Override
    void exposed(Object object, boolean isInBranch) {
        if (mayExpose(isInBranch)) {
            return;
        }
        if (tapFailure != null) {
            link.whenUnprotected.accept("cannot watch the objects of this PostgreSQL driver, so work on them can commit"
                    + " by itself after a ROLLBACK: " + tapFailure);
        }
        boolean canWork = object instanceof Wrapper;
        if (canWork) {
            isKept = true;
        }
        if (isInBranch) {
            branch.isExposed = true;
            if (branch.began == null && (canWork || branch.hasSnapshot)) {
                orFail(() -> {
                    checkNotEnded();
                    declare();
                });
            }
        }
    }

    /** After a failed statement, PREPARE TRANSACTION and COMMIT roll back, and report no error. */
    @Override
    void finish() throws SQLException {
        if (read(state).equals("FAILED")) {
            throw new SQLException("a statement has failed, and the application has caught the error", "25P02");
        }
        checkNotEnded();
        super.finish();
        if (branch.began != null || state == null) {
            try (Statement statement = driver.createStatement()) {
                statement.execute(branch.began == null ? "SELECT 1" : "CLOSE " + branch.cursor());
            } catch (SQLException e) {
                throw "34000".equals(e.getSQLState()) ? ended() : e;
            }
        }
    }

    @Override
    void ending() {
        isWatching = false;
    }

    @Override
    void released() throws SQLException {
        if (branch.wasAutoCommit) {
            branch.wasAutoCommit = false;
            driver.setAutoCommit(true);
        }
    }

    /** The server has the last word on a text in which an end could follow a semicolon or one of JDBC's escapes. */
    private static boolean isDoubtful(String sql) {
        int semicolon = sql.indexOf(';');
        int from = sql.stripLeading().startsWith("{") || sql.contains("{oj") ? 0 : semicolon;
        return from >= 0 && END_WORD.matcher(sql).find(from);
    }

    private static boolean takesSnapshot(String statement) {
        return !NO_SNAPSHOT.matcher(statement).lookingAt();
    }

    private List<String> statements(String sql) {
        return SqlText.statements(
                sql, sql.indexOf('\\') >= 0 && read(hasStandardStrings).equals("false"));
    }

    private void declare() throws SQLException {
        leaveAutoCommit();
        isWatching = false;
        try (Statement statement = driver.createStatement()) {
            statement.execute(BEGAN + "; DECLARE " + branch.cursor() + " CURSOR WITH HOLD FOR " + FAILS_AT_COMMIT);
            ResultSet row = statement.getResultSet();
            row.next();
            branch.began = row.getString(1);
        } finally {
            isWatching = true;
        }
        branch.wasOpen = true;
    }

    /** Some versions of the driver stay in autocommit mode. What follows a ROLLBACK would then commit by itself. */
    private void leaveAutoCommit() throws SQLException {
        if (driver.getAutoCommit()) {
            branch.wasAutoCommit = true;
            driver.setAutoCommit(false);
        }
    }

    /** A rollback to an earlier savepoint drops the cursor. */
    private void redeclare() throws SQLException {
        String query = BEGAN + ", EXISTS (SELECT FROM pg_catalog.pg_cursors WHERE name = '" + branch.cursor() + "')";
        try (Statement statement = driver.createStatement();
                ResultSet row = statement.executeQuery(query)) {
            if (!row.next() || !row.getString(1).equals(branch.began)) {
                throw ended();
            }
            if (!row.getBoolean(2)) {
                declare();
            }
        }
    }

    /** Some versions of the driver send BEGIN only with the first statement, and not in autocommit mode. */
    private void checkNotEnded() throws SQLException {
        if (!isIdle()) {
            branch.wasOpen = true;
        } else if (branch.wasOpen || driver.getAutoCommit()) {
            throw fail(ended());
        }
    }

    private boolean isIdle() {
        return read(state).equals("IDLE");
    }

    private static String read(SqlLink.Call getter) {
        try {
            return getter == null ? "" : getter.run().toString();
        } catch (ReflectiveOperationException e) {
            throw new IllegalStateException("cannot read the state of the driver", e);
        }
    }
}
