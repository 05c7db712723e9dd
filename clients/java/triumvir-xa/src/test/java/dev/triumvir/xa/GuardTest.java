package dev.triumvir.xa;

import static dev.triumvir.xa.Outcome.COMMITTED;
import static dev.triumvir.xa.Outcome.ROLLED_BACK;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.assertj.core.api.Assertions.catchThrowable;

import dev.triumvir.servers.Database;
import java.io.StringReader;
import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.List;
import javax.sql.XADataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.mariadb.jdbc.MariaDbDataSource;
import org.postgresql.PGConnection;
import org.postgresql.PGResultSetMetaData;
import org.postgresql.PGStatement;
import org.postgresql.core.BaseConnection;
import org.postgresql.jdbc.PgConnection;
import org.postgresql.jdbc.PgDatabaseMetaData;
import org.postgresql.jdbc.PgResultSet;

/** No way of ending a branch gives success without the rows, or half a commit. */
class GuardTest extends Scenario {
    private static final List<String> WAYS =
            List.of("metadata", "tables", "prepared", "rows", "cursor", "unwrap", "interface", "array", "class");

    /** A connection that the application can reach from the one that it was given. */
    private static Connection reach(Connection given, String way) throws SQLException {
        return switch (way) {
            case "metadata" -> given.getMetaData().getConnection();
            case "tables" -> given.getMetaData().getCatalogs().getStatement().getConnection();
            case "prepared" -> given.prepareStatement("select 1").getConnection();
            case "rows" -> row(given, "select 1").getStatement().getConnection();
            case "cursor" -> {
                run(given, "declare c cursor for select 1");
                yield ((ResultSet) row(given, "select 'c'::refcursor").getObject(1))
                        .getStatement()
                        .getConnection();
            }
            case "array" ->
                row(given, "select array[1]")
                        .getArray(1)
                        .getResultSet()
                        .getStatement()
                        .getConnection();
            case "unwrap" -> given.unwrap(Connection.class);
            case "interface" -> given.unwrap(BaseConnection.class);
            default -> given.unwrap(PgConnection.class);
        };
    }

    private static ResultSet row(Connection connection, String query) throws SQLException {
        ResultSet row = connection.createStatement().executeQuery(query);
        assertThat(row.next()).isTrue();
        return row;
    }

    private static void run(Connection connection, String sql) throws SQLException {
        try (Statement statement = connection.createStatement()) {
            statement.execute(sql);
        }
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void noWayToTheServerEndsTheBranch(boolean isAlone) throws Exception {
        Triumvir triumvir = start(owner());
        XADataSource source = wrap(triumvir, orders());
        Session stock = connect(triumvir, mariaDb());

        for (String way : WAYS) {
            Session orders = connect(orders(), source);
            for (String end : List.of("commit", "rollback", "rollback and chain", "commit()", "rollback()", "auto")) {
                Told told = transact(() -> {
                    orders.put("before");
                    if (!isAlone) {
                        stock.put("before");
                    }
                    Connection reached = reach(orders.sql(), way);
                    var _ = catchThrowable(() -> {
                        switch (end) {
                            case "commit()" -> reached.commit();
                            case "rollback()" -> reached.rollback();
                            case "auto" -> reached.setAutoCommit(true);
                            default -> run(reached, end);
                        }
                    });
                    var _ = catchThrowable(() -> orders.put("after"));
                    var _ = catchThrowable(() -> run(reached, orders().insert("unseen")));
                });

                assertThat(told.outcome()).as("%s through %s", end, way).isEqualTo(ROLLED_BACK);
            }
            orders.xa().close();
            assertThat(orders().items()).as(way).isEmpty();
        }
        assertThat(mariaDb().items()).isEmpty();
    }

    @Test
    void noTextEndsTheBranch() throws Exception {
        Session orders = connect(start(owner()), orders());
        orders.execute("create procedure commits" + number + "() language plpgsql as 'begin commit; end'");
        var early = orders.sql().prepareStatement("commit");
        List<Work> ends = List.of(
                () -> orders.execute("/* was: /* older */ select 1 */ commit"),
                () -> orders.execute("call commits" + number + "()"),
                () -> orders.execute("do 'begin rollback; end'"),
                () -> orders.execute("{oj commit}"),
                () -> orders.execute("{oj rollback}"),
                () -> {
                    orders.execute("set local standard_conforming_strings = off");
                    orders.execute("select '\\''; rollback; select '\\''");
                },
                early::execute,
                () -> {
                    Statement batch = orders.sql().createStatement();
                    batch.addBatch("select 1");
                    batch.addBatch("commit");
                    batch.executeBatch();
                });

        for (Work end : ends) {
            Told told = transact(() -> {
                orders.put("before");
                assertThatThrownBy(end::run).isInstanceOf(SQLException.class);
                var _ = catchThrowable(() -> orders.put("after"));
            });
            assertThat(told.outcome()).isEqualTo(ROLLED_BACK);
        }
        assertThat(orders().items()).isEmpty();
    }

    /** Without the tap, the server's guard fails the transaction, but cannot keep later work from committing. */
    @KeptAndBroken(in = "PostgresTap", replace = "\"queryExecutor\"", with = "\"renamed\"")
    void theDriversOwnConnectionCommitsNothing(boolean kept) throws Exception {
        Triumvir triumvir = start(owner());
        Session orders = connect(triumvir, orders());
        assertThat(row(orders.sql(), "select 1") instanceof PgResultSet).isEqualTo(kept);
        awaitHealthy(triumvir);

        Told first = transact(() -> {
            orders.put("before");
            Connection own = reach(orders.sql(), "class");
            var _ = catchThrowable(own::rollback);
            run(own, orders().insert("after a rollback"));
            var _ = catchThrowable(own::commit);
        });
        Connection own = reach(orders.sql(), "class");
        Told second = transact(() -> {
            orders.put("a");
            assertThatThrownBy(() -> run(own, "commit")).hasMessageContaining("inside a distributed transaction");
        });

        assertThat(List.of(first.outcome(), second.outcome())).containsOnly(ROLLED_BACK);
        assertThat(orders().items()).isEqualTo(kept ? List.of() : List.of("after a rollback"));
        assertThat(status(triumvir, orders().name()).error().isEmpty()).isEqualTo(kept);
    }

    @Test
    void aConnectionThatWasUnwrappedEarlierIsGuardedFromTheStart() throws Exception {
        Session orders = connect(start(owner()), orders());
        Connection kept = reach(orders.sql(), "class");
        var early = kept.prepareStatement("commit");
        var copy = orders.sql().unwrap(PGConnection.class).getCopyAPI();
        List<Work> ends = List.of(
                kept::commit,
                kept::rollback,
                early::execute,
                () -> kept.setAutoCommit(true),
                () -> copy.copyIn("commit"),
                () -> {
                    Statement batch = kept.createStatement();
                    batch.addBatch("select 1");
                    batch.addBatch("commit");
                    batch.executeBatch();
                });

        for (Work end : ends) {
            Told told = transact(() -> {
                orders.enlist();
                run(kept, orders().insert("before"));
                assertThatThrownBy(end::run).hasMessageContaining("inside a distributed transaction");
                orders.put("after");
            });
            assertThat(told.outcome()).isEqualTo(ROLLED_BACK);
        }
        Told told = transact(() -> {
            orders.enlist();
            run(kept, "set transaction isolation level serializable");
            run(kept, orders().insert("in a branch"));
        });
        kept.setAutoCommit(false);
        run(kept, orders().insert("outside"));
        kept.commit();

        assertThat(told.outcome()).isEqualTo(COMMITTED);
        assertThat(orders().items()).containsExactly("in a branch", "outside");
    }

    @Test
    void objectsCanBeCastToTheDriversTypes() throws Exception {
        Triumvir triumvir = start(owner());
        Connection postgres = connect(triumvir, orders()).sql();
        Connection mariaDb = connect(triumvir, mariaDb()).sql();

        assertThat(postgres).isInstanceOf(PGConnection.class);
        assertThat(postgres.getMetaData().getConnection()).isInstanceOf(BaseConnection.class);
        assertThat(postgres.prepareCall("select 1")).isInstanceOf(PGStatement.class);
        var prepared = postgres.prepareStatement("select 1");
        ((PGStatement) prepared).setPrepareThreshold(1);
        assertThat(prepared.getConnection()).isSameAs(postgres).isInstanceOf(PGConnection.class);
        assertThat(prepared.executeQuery().getMetaData()).isInstanceOf(PGResultSetMetaData.class);
        assertThat(prepared.executeQuery()).isInstanceOf(PgResultSet.class);
        assertThat(postgres.getMetaData()).isInstanceOf(PgDatabaseMetaData.class);
        assertThat(postgres.unwrap(Connection.class)).isInstanceOf(PgConnection.class);

        assertThat(mariaDb.prepareStatement("select 1")).isInstanceOf(org.mariadb.jdbc.BasePreparedStatement.class);
        assertThat(row(mariaDb, "select 1")).isInstanceOf(org.mariadb.jdbc.client.result.Result.class);
        assertThat(mariaDb.getMetaData().getConnection()).isInstanceOf(org.mariadb.jdbc.Connection.class);
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void aGuardedBranchCanDoAllElse(boolean isAlone) throws Exception {
        Triumvir triumvir = start(owner());
        Session orders = connect(triumvir, orders());
        Session stock = connect(triumvir, mariaDb());
        var _ = reach(orders.sql(), "class");

        Told told = transact(() -> {
            orders.enlist();
            var copy = orders.sql().unwrap(PGConnection.class).getCopyAPI();
            orders.execute("set transaction isolation level repeatable read");
            orders.execute("savepoint early");
            orders.execute("lock table items in row share mode");
            orders().server().execute("orders", orders().insert("before the snapshot"));
            String count = "select count(*) from items where item like '" + orders().name() + ":%'";
            assertThat(row(orders.sql(), count).getInt(1)).isEqualTo(1);
            orders.execute("rollback to early");
            orders.execute("close all");
            copy.copyIn("copy items from stdin", new StringReader(orders().name() + ":copied\n"));
            if (!isAlone) {
                stock.put("a");
            }
        });
        orders.execute(orders().insert("in autocommit"));

        assertThat(told.outcome()).isEqualTo(COMMITTED);
        assertThat(orders().items()).containsExactly("before the snapshot", "copied", "in autocommit");
    }

    @Test
    void ordinaryWorkNeedsNoCursor() throws Exception {
        Session orders = connect(start(owner()), orders());

        transact(() -> {
            orders.put("a");
            orders.execute("select case when true then 1 end;");
            assertThat(orders.sql().getMetaData().supportsBatchUpdates()).isTrue();
            assertThat(row(orders.sql(), "select count(*) from pg_cursors where is_holdable")
                            .getInt(1))
                    .isZero();
        });
    }

    @Test
    void aDriverThatReconnectsDoesNotGoOnInAutocommitMode() throws Exception {
        Database server = Shared.mariaDb();
        var source = new MariaDbDataSource(server.url("stock").replace("mariadb:", "mariadb:sequential:"));
        source.setUser(server.user());
        Session stock = connect(mariaDb(), start(owner()).wrap(mariaDb().name(), source));

        Told told = transact(() -> {
            stock.put("before");
            server.execute("stock", "kill " + row(stock.sql(), "select connection_id()").getLong(1));
            assertThatThrownBy(stock.sql().prepareStatement(mariaDb().insert("lost"))::execute)
                    .isInstanceOf(SQLException.class);
            var _ = catchThrowable(() -> stock.put("retried"));
        });

        assertThat(told.outcome()).isEqualTo(ROLLED_BACK);
        assertThat(mariaDb().items()).isEmpty();
    }

    @Test
    void aTriggersErrorInOnePhaseIsARollback() throws Exception {
        Session orders = connect(start(owner()), orders());
        orders.execute(("create table ledger# (n int); create function refuse#() returns trigger language plpgsql as"
                        + " 'begin raise exception ''no balance''; end'; create constraint trigger balance after insert"
                        + " on ledger# deferrable initially deferred for each row execute function refuse#()")
                .replace("#", "" + number));

        Told told = transact(() -> {
            orders.put("a");
            orders.execute("insert into ledger" + number + " values (1)");
        });

        assertThat(told.outcome()).isEqualTo(ROLLED_BACK);
        assertThat(told.reason()).hasMessageContaining("no balance");
        assertThat(told.reason().isTransient()).isFalse();
        assertThat(orders().items()).isEmpty();
    }
}
