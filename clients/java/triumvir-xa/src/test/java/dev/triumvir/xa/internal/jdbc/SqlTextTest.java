package dev.triumvir.xa.internal.jdbc;

import static org.assertj.core.api.Assertions.assertThat;

import java.util.List;
import org.junit.jupiter.api.Test;

class SqlTextTest {
    private static boolean ends(String sql) {
        return SqlText.statements(sql, false).stream().anyMatch(SqlText::isEnd);
    }

    @Test
    void onlyRealEndsAreFound() {
        assertThat(List.of(
                        "commit;",
                        " /* why */ -- not\n Commit work",
                        "abort",
                        "/* a /* nested */ comment */ commit",
                        "select 1 -- a\r; commit",
                        "select 1 as a$b$; commit; select 1 as c$b$",
                        "select 'a\\'; commit",
                        "create function f() returns int begin atomic select 1; end; commit",
                        "rollback and chain",
                        "select ';'; END",
                        "prepare  transaction 'x'",
                        "select $1, $2; commit",
                        "select e'\\''; commit; select ''"))
                .allMatch(SqlTextTest::ends);
        assertThat(List.of(
                        "",
                        "rollback to a",
                        "rollback /* not all */ to a",
                        "/* a /* nested */ ; commit */ select 1",
                        "select $\u00e4$; commit$\u00e4$",
                        "select 'it''s; commit'",
                        "ROLLBACK WORK TO SAVEPOINT a",
                        "select '; commit'",
                        "select 1 as \"; end\"",
                        "do $x$ begin perform 1; end $x$",
                        "select 1 -- ; commit",
                        "select e'\\'; commit'",
                        "prepare q as select 1",
                        "select case when true then 1 end;",
                        "create function f() returns int begin atomic select 1; end",
                        "select e'" + "a\\'".repeat(100_000) + "'; select 1"))
                .noneMatch(SqlTextTest::ends);
    }

    @Test
    void withoutStandardStringsABackslashEscapes() {
        assertThat(SqlText.statements("select '\\''; commit", true)).containsExactly("select", "commit");
    }
}
