package dev.triumvir.xa;

import static dev.triumvir.xa.Outcome.COMMITTED;
import static dev.triumvir.xa.Outcome.ROLLED_BACK;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import dev.triumvir.junit.internal.Await;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.List;
import org.h2.jdbc.JdbcConnection;
import org.h2.jdbcx.JdbcDataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** H2 in this JVM, which commits at many occasions, and by default answers before it has written. */
class H2Test extends Scenario {
    @TempDir
    Path directory;

    private static JdbcDataSource source(String database, String user) {
        var source = new JdbcDataSource();
        source.setURL("jdbc:h2:" + database);
        source.setUser(user);
        return source;
    }

    private Session connect(Triumvir triumvir, String name, JdbcDataSource source) throws SQLException {
        return connect(new Store(name + number, null, ""), triumvir.wrap(name + number, source));
    }

    private Session create(Triumvir triumvir, String database) throws SQLException {
        Session session = connect(triumvir, "h2-", source(database, "sa"));
        session.execute("create table items (item varchar(80) primary key)");
        return session;
    }

    private static String ask(Connection connection, String query) throws SQLException {
        try (Statement statement = connection.createStatement();
                ResultSet row = statement.executeQuery(query)) {
            return row.next() ? row.getString(1) : null;
        }
    }

    @Test
    void whatWouldCommitIsRefused() throws Exception {
        Session h2 = create(start(owner()), "mem:" + directory.getFileName());

        for (String sql : List.of(
                "create table more (n int)",
                "select 1; /* why not */ DROP table items",
                "create local temporary table more (n int)",
                "truncate table items",
                "set referential_integrity false",
                "")) {
            Told told = transact(() -> {
                h2.put("a");
                Work end = sql.isEmpty()
                        ? () -> h2.sql().setTransactionIsolation(Connection.TRANSACTION_SERIALIZABLE)
                        : () -> h2.execute(sql);
                assertThatThrownBy(end::run).hasMessageContaining("inside a distributed transaction");
            });
            assertThat(told.outcome()).as(sql).isEqualTo(ROLLED_BACK);
        }

        assertThat(ask(h2.sql(), "select count(*) from items")).isEqualTo("0");
    }

    @Test
    void anEndThatGetsPastTheProxiesFailsTheTransaction() throws Exception {
        Session h2 = create(start(owner()), "mem:" + directory.getFileName());
        Told hidden = transact(() -> {
            h2.put("a");
            h2.execute("execute immediate 'rollback'");
            h2.put("b");
        });
        Connection own = h2.sql().unwrap(JdbcConnection.class);

        assertThat(hidden.reason()).hasMessageContaining("has ended its branch");
        for (Work end : List.<Work>of(
                own::commit, own::rollback, () -> own.createStatement().execute("create table more (n int)"))) {
            Told told = transact(() -> {
                h2.enlist();
                end.run();
                h2.put("c");
            });
            assertThat(told.reason()).hasMessageContaining("has ended its branch");
        }
        assertThat(ask(h2.sql(), "select count(*) from items")).isEqualTo("0");
    }

    @ParameterizedTest
    @ValueSource(strings = {"", ";DATABASE_TO_UPPER=false", ";MODE=PostgreSQL;DATABASE_TO_LOWER=true"})
    void allElseCommitsInTwoPhases(String settings) throws Exception {
        Triumvir triumvir = start(owner());
        Session h2 = create(triumvir, "mem:" + directory.getFileName() + settings);
        Session orders = connect(triumvir, orders());

        Told told = transact(() -> {
            h2.enlist();
            h2.sql().setTransactionIsolation(Connection.TRANSACTION_REPEATABLE_READ);
            h2.execute("set referential_integrity false");
            var empty = h2.sql().setSavepoint();
            h2.put("undone");
            h2.sql().rollback(empty);
            h2.put("a");
            h2.execute("set @n = 1; set lock_timeout 500; create sequence numbers");
            h2.execute("create cached local temporary table if not exists ids (n int) transactional");
            orders.put("a");
        });

        assertThat(told.outcome()).isEqualTo(COMMITTED);
        assertThat(ask(h2.sql(), "select listagg(item) from items")).isEqualTo(h2.store().name() + ":a");
        assertThat(ask(h2.sql(), "select count(*) from INFORMATION_SCHEMA.TABLES where lower(TABLE_SCHEMA) = 'public'"))
                .as("items and ids")
                .isEqualTo("2");
    }

    @Test
    void theWriteDelayIsTurnedOffIfTheUserMay() throws Exception {
        String file = directory.resolve("stock").toString();
        Connection admin = closing(source(file, "sa").getConnection());
        admin.createStatement().execute("create user guest password ''");
        Triumvir triumvir = start(owner().scanInterval(SOON));
        Session orders = connect(triumvir, orders());
        Session guest = connect(triumvir, "guest", source(file, "guest"));

        Await.until("a scan", () -> status(triumvir, "guest" + number).lastScan().isPresent());
        Told refused = transact(() -> {
            guest.enlist();
            guest.execute("select 1");
            orders.put("refused");
        });
        Session h2 = create(triumvir, file);

        assertThat(refused.reason()).hasMessageContaining("WRITE_DELAY is 500");
        assertThat(put("a", h2, orders).outcome()).isEqualTo(COMMITTED);
        assertThat(ask(admin, "select max(setting_value) from information_schema.settings"
                        + " where setting_name = 'WRITE_DELAY'"))
                .isEqualTo("0");
    }
}
