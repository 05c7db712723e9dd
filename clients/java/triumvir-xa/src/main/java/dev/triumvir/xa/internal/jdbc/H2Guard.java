package dev.triumvir.xa.internal.jdbc;

import dev.triumvir.xa.internal.link.BranchId;
import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.sql.Wrapper;
import java.util.List;
import java.util.Objects;
import java.util.regex.Pattern;

/**
 * H2 obeys a COMMIT or ROLLBACK in a branch, and commits before DDL and most settings. The proxies refuse these.
 * Nothing can refuse what gets past them. So the branch commits only if H2's transaction is still the same.
 */
final class H2Guard extends Guard {
    private static final Pattern SLASHES = Pattern.compile("(?m)(?<=^|[;\\s])//[^'\\n]*$");
    private static final Pattern END = Pattern.compile("(?is)(?:prepare|set\\s++autocommit|create|alter|declare|drop"
            + "|truncate|comment|grant|revoke|analyze|refresh|deallocate|script|runscript|shutdown)\\b");
    private static final Pattern TRANSACTIONAL_DDL = Pattern.compile("(?is)(?:create|alter)\\s++sequence\\b"
            + "|alter\\s++table\\b.*\\sset\\s++referential_integrity\\b"
            + "|(?:create|declare)\\s[^(]*\\btemp(?:orary)?\\s++table\\b.*\\btransactional\\b");
    private static final Pattern COMMITTING_SETTING = Pattern.compile("(?i)set\\s++(?!@|cluster|query_timeout"
            + "|statement_timeout|lock_timeout|trace_level_|throttle|schema|search_path|catalog"
            + "|retention_time|lazy_query_execution|non_keywords|time\\s++zone|variable_binary|truncate_large_length"
            + "|write_delay)");
    /** In this schema, no tool takes it for a table of the application. */
    private static final String TABLE = "INFORMATION_SCHEMA.TRIUMVIR_GUARD";

    private final Connection handle;
    /** Nothing can be lost then, and there are no temporary tables. */
    private final boolean isReadOnly;
    /** Whether the application may have kept an object of the driver, from whenever. */
    private volatile boolean isKept;
    /** The id of H2's transaction. Null until the branch may have work. */
    private volatile String transaction;

    H2Guard(Connection handle) throws SQLException {
        super(false);
        this.handle = handle;
        isReadOnly = handle.isReadOnly();
    }

    @Override
    boolean isNeeded() {
        return true;
    }

    /** A setting commits nothing as long as the branch has no work. */
    @Override
    boolean endsBranch(String sql) {
        boolean hasWork = transaction != null;
        for (String one : statements(sql)) {
            boolean commits = COMMITTING_SETTING.matcher(one).lookingAt();
            if (SqlText.isEnd(one)
                    || (END.matcher(one).lookingAt()
                            && !TRANSACTIONAL_DDL.matcher(one).lookingAt())
                    || (commits && hasWork)) {
                return true;
            }
            hasWork |= !isSetting(one);
        }
        return false;
    }

    @Override
    String endings() {
        return "COMMIT, ROLLBACK, DDL or a setting that commits";
    }

    @Override
    boolean endsAtIsolation() {
        return transaction != null;
    }

    /** After a deadlock, H2 rolls back, and lets the branch go on. */
    @Override
    boolean losesBranch(SQLException error) {
        return "40001".equals(error.getSQLState()) || super.losesBranch(error);
    }

    @Override
    void started(BranchId branch) {
        super.started(branch);
        transaction = null;
        if (isKept) {
            orFail(this::mark);
        }
    }

    @Override
    void before(String sql) throws SQLException {
        if (transaction == null && !statements(sql).stream().allMatch(H2Guard::isSetting)) {
            mark();
        }
    }

    @Override
    void exposed(Object object, boolean isInBranch) {
        if (object instanceof Wrapper) {
            isKept = true;
            if (isInBranch && transaction == null) {
                orFail(this::mark);
            }
        }
    }

    @Override
    void finish() throws SQLException {
        super.finish();
        if (transaction != null && !transaction.equals(identify())) {
            throw new SQLException(
                    "a COMMIT, a ROLLBACK or DDL inside a distributed transaction has ended its branch, and H2 keeps"
                            + " what that has committed",
                    "2D000");
        }
    }

    private static List<String> statements(String sql) {
        return SqlText.statements(sql.contains("//") ? SLASHES.matcher(sql).replaceAll("") : sql, false);
    }

    private static boolean isSetting(String statement) {
        return statement.regionMatches(true, 0, "set", 0, "set".length());
    }

    private void mark() throws SQLException {
        transaction = identify();
    }

    /** H2 tells the id only while the transaction has a change. So this makes one, and undoes it. */
    private String identify() throws SQLException {
        if (isReadOnly) {
            return "";
        }
        try (Statement statement = handle.createStatement()) {
            statement.execute("create local temporary table if not exists " + TABLE + " (n int) transactional");
            statement.execute("savepoint triumvir_guard; insert into " + TABLE + " default values");
            ResultSet row = statement.executeQuery("select transaction_id()");
            String id = row.next() ? row.getString(1) : null;
            statement.execute("rollback to savepoint triumvir_guard");
            return Objects.toString(id, "");
        }
    }
}
