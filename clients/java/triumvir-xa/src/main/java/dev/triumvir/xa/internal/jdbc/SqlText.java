package dev.triumvir.xa.internal.jdbc;

import java.util.Arrays;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Reads SQL as PostgreSQL does, as far as needed to see how each statement begins. */
final class SqlText {
    private static final Pattern END = Pattern.compile("(?i)(?:commit|end|abort|prepare\\s++transaction"
            + "|rollback(?!\\s++(?:work\\s++|transaction\\s++)?to\\b))\\b");
    private static final Pattern TAG = Pattern.compile("\\$(?:[A-Za-z_[^\\x00-\\x7f]][\\w[^\\x00-\\x7f]]*+)?\\$");
    private static final Pattern BODY =
            Pattern.compile("(?is)(?<=\\s)begin\\s++atomic\\b(?:\\s*+end\\b|.*?;\\s*+end\\b)");

    private SqlText() {}

    /** Whether one of the {@link #statements} ends the transaction. */
    static boolean isEnd(String statement) {
        return END.matcher(statement).lookingAt();
    }

    /**
     * The statements of a text that are not empty, without comments, quotes and the bodies of functions.
     *
     * @param hasEscapes whether a backslash escapes in every string, and not only after an E
     */
    static List<String> statements(String sql, boolean hasEscapes) {
        if (sql.indexOf(';') < 0 && sql.indexOf("/*") < 0 && sql.indexOf("--") < 0) {
            return sql.isBlank() ? List.of() : List.of(sql.strip());
        }
        var bare = new StringBuilder();
        int at = 0;
        while (at < sql.length()) {
            int end = endOfWord(sql, at);
            if (end == at + 1 && Character.toLowerCase(sql.charAt(at)) == 'e' && sql.startsWith("'", end)) {
                end = endOfQuote(sql, end, true);
            } else if (end > at) {
                bare.append(sql, at, end);
            } else {
                end = endOfHidden(sql, at, hasEscapes);
                bare.append(end > at ? ' ' : sql.charAt(end++));
            }
            at = end;
        }
        return Arrays.stream(BODY.matcher(bare).replaceAll(" ").split(";", -1))
                .map(String::strip)
                .filter(statement -> !statement.isEmpty())
                .toList();
    }

    private static int endOfWord(String sql, int start) {
        int at = start;
        for (; at < sql.length(); at++) {
            char c = sql.charAt(at);
            if (!(Character.isLetter(c) || c == '_' || c > 127 || (at > start && (c == '$' || Character.isDigit(c))))) {
                break;
            }
        }
        return at;
    }

    /** The end of the comment or quote that begins here, or the start if none does. */
    private static int endOfHidden(String sql, int start, boolean hasEscapes) {
        char first = sql.charAt(start);
        if (first == '\'' || first == '"') {
            return endOfQuote(sql, start, hasEscapes && first == '\'');
        }
        int at = start;
        if (first == '$') {
            Matcher tag = TAG.matcher(sql).region(start, sql.length());
            if (tag.lookingAt()) {
                int close = sql.indexOf(tag.group(), tag.end());
                at = close < 0 ? sql.length() : close + tag.group().length();
            }
        } else if (sql.startsWith("--", start)) {
            while (at < sql.length() && sql.charAt(at) != '\n' && sql.charAt(at) != '\r') {
                at++;
            }
        } else if (sql.startsWith("/*", start)) {
            int depth = 0;
            do {
                int change = sql.startsWith("/*", at) ? 1 : sql.startsWith("*/", at) ? -1 : 0;
                depth += change;
                at += change == 0 ? 1 : 2;
            } while (depth > 0 && at < sql.length());
        }
        return at;
    }

    private static int endOfQuote(String sql, int start, boolean hasEscapes) {
        char quote = sql.charAt(start);
        int at = start + 1;
        while (at < sql.length()) {
            char c = sql.charAt(at);
            if (c == quote && (at + 1 == sql.length() || sql.charAt(at + 1) != quote)) {
                return at + 1;
            }
            at += c == quote || (hasEscapes && c == '\\') ? 2 : 1;
        }
        return sql.length();
    }
}
