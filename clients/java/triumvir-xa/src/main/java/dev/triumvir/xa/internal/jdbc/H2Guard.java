package dev.triumvir.xa.internal.jdbc;

import java.sql.SQLException;
import java.util.regex.Pattern;

/** H2 obeys a COMMIT or ROLLBACK in a branch, and has no way to refuse them. */
final class H2Guard extends Guard {
    private static final Pattern SLASHES = Pattern.compile("(?m)(?<=^|[;\\s])//[^'\\n]*$");
    private static final Pattern END = Pattern.compile("(?i)(?:prepare\\s++commit|set\\s++autocommit)\\b");

    @Override
    boolean isNeeded() {
        return true;
    }

    @Override
    boolean endsBranch(String sql) {
        return SqlText.statements(SLASHES.matcher(sql).replaceAll(""), false).stream()
                .anyMatch(one -> SqlText.isEnd(one) || END.matcher(one).lookingAt());
    }

    /** After a deadlock, H2 rolls back, and lets the branch go on. */
    @Override
    boolean losesBranch(SQLException error) {
        return "40001".equals(error.getSQLState()) || super.losesBranch(error);
    }
}
