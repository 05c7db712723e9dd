package dev.triumvir.xa.internal.jdbc;

import static org.assertj.core.api.Assertions.assertThat;

import dev.triumvir.xa.internal.cluster.Json;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Set;
import java.util.stream.Stream;
import org.junit.jupiter.api.Named;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;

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

    /** MariaDB refuses an end inside a branch by itself, so this package scans only the SQL of PostgreSQL. */
    static Stream<Named<Json>> sharedCases() throws IOException {
        return Json.parse(Files.readAllBytes(Path.of("../../statements.json"))).objects("cases").stream()
                .filter(one -> !one.is("server", "mariadb"))
                .map(one -> Named.of(one.text("name"), one));
    }

    @ParameterizedTest
    @MethodSource("sharedCases")
    void eachStatementOfASharedCaseIsRecognized(Json given) {
        Set<Object> ends = Set.of("commit", "rollback", "other-end");

        assertThat(SqlText.statements(given.text("sql"), false).stream().map(SqlText::isEnd).toList())
                .isEqualTo(given.list("kinds").stream().map(ends::contains).toList());
    }
}
