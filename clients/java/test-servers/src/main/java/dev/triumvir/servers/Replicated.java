package dev.triumvir.servers;

import dev.triumvir.junit.internal.Await;
import java.io.IOException;
import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.List;

/** A primary with a synchronous replica, behind a {@link Router}. */
public abstract class Replicated implements AutoCloseable {
    /** The primary at the start. */
    public final Database first;
    /** The replica at the start. */
    public final Database second;
    /** It leads to the first server at the start. */
    public final Router router;

    private final String systemDatabase;

    private Replicated(Database first, Database second, String systemDatabase) {
        this.systemDatabase = systemDatabase;
        this.first = first;
        this.second = second;
        router = new Router(first);
    }

    /** Starts a pair of {@code postgres}, {@code mariadb} or {@code mysql}. */
    public static Replicated start(String kind) throws SQLException {
        return switch (kind) {
            case "postgres" -> new PostgresPair(Postgres.start());
            case "mariadb" -> new BinlogPair(Dialect.MARIADB, mariaDb(1, "master"), mariaDb(2, "slave"));
            default -> new BinlogPair(Dialect.MYSQL, mySql(1, "source"), mySql(2, "replica"));
        };
    }

    /** The first server no longer accepts writes, but runs. */
    public abstract void demote() throws SQLException, IOException;

    /** The second server applies what it has received, stops replicating, and accepts writes. */
    public abstract void promote() throws SQLException;

    /** The first server no longer waits for its replica. */
    public abstract void beAsynchronous() throws SQLException;

    /** The second server receives nothing more. The first one goes on waiting for it. */
    public abstract void cutOff() throws SQLException;

    /** Undoes {@link #cutOff}. */
    public abstract void rejoin() throws SQLException;

    /** Returns a statement for each session of the first server that waits for the replica, which cancels that wait. */
    public abstract List<String> waits() throws SQLException;

    /** The statements that wait for the replica succeed without it. */
    public final void cancelWaits() throws SQLException {
        first.execute(systemDatabase, waits().toArray(String[]::new));
    }

    @Override
    public final void close() throws IOException {
        router.close();
        first.close();
        second.close();
    }

    private static Database mariaDb(int id, String role) {
        return MariaDb.start(
                "--server-id=" + id, "--log-bin=log", "--sync-binlog=1", "--rpl-semi-sync-" + role + "-enabled");
    }

    private static Database mySql(int id, String role) {
        return MySql.start(
                "--server-id=" + id,
                "--gtid-mode=ON",
                "--enforce-gtid-consistency",
                "--plugin-load-add=semisync_" + role + ".so",
                "--rpl-semi-sync-" + role + "-enabled");
    }

    private static final class PostgresPair extends Replicated {
        private final Postgres primary;
        private final String link;

        PostgresPair(Postgres primary) throws SQLException {
            super(primary, primary.startStandby(), "postgres");
            this.primary = primary;
            link = second.query("postgres", "show primary_conninfo").get(0);
            waitFor("*");
            Await.until("the standby", () -> first.query("postgres", "select sync_state from pg_stat_replication")
                    .equals(List.of("sync")));
        }

        private void waitFor(String standbys) throws SQLException {
            first.execute(
                    "postgres",
                    "alter system set synchronous_standby_names = '" + standbys + "'",
                    "select pg_reload_conf()");
        }

        @Override
        public void demote() throws IOException {
            primary.restartAsStandby();
        }

        @Override
        public void promote() throws SQLException {
            second.execute("postgres", "select pg_promote(true, 600)");
        }

        @Override
        public void beAsynchronous() throws SQLException {
            waitFor("");
        }

        @Override
        public void cutOff() throws SQLException {
            follow("");
            Await.until("the cut", () -> first.query("postgres", "select 1 from pg_stat_replication").isEmpty());
        }

        @Override
        public void rejoin() throws SQLException {
            follow(link);
        }

        private void follow(String to) throws SQLException {
            second.execute("postgres", "alter system set primary_conninfo = $$" + to + "$$", "select pg_reload_conf()");
        }

        @Override
        public List<String> waits() throws SQLException {
            return first.query(
                    "postgres",
                    "select 'select pg_cancel_backend(' || pid || ')' from pg_stat_activity where wait_event = 'SyncRep'");
        }
    }

    /**
     * The words in which MariaDB and MySQL differ.
     *
     * @param follow the statement that names the primary, without its port
     * @param received the column with the position that the replica has received
     * @param await the function that waits until such a position is applied
     */
    private record Dialect(String primary, String follow, String received, String await) {
        static final Dialect MARIADB = new Dialect(
                "master",
                "change master to master_host = '127.0.0.1', master_user = 'root', master_use_gtid = slave_pos,"
                        + " master_port = ",
                "Gtid_IO_Pos",
                "master_gtid_wait");
        static final Dialect MYSQL = new Dialect(
                "source",
                "change replication source to source_host = '127.0.0.1', source_user = 'root',"
                        + " source_auto_position = 1, source_port = ",
                "Retrieved_Gtid_Set",
                "wait_for_executed_gtid_set");
    }

    private static final class BinlogPair extends Replicated {
        private final Dialect dialect;
        /** How the names of the primary's settings and counters begin. */
        private final String semiSync;

        BinlogPair(Dialect dialect, Database primary, Database replica) throws SQLException {
            super(primary, replica, "mysql");
            this.dialect = dialect;
            semiSync = "rpl_semi_sync_" + dialect.primary();
            first.execute("mysql", "set global " + semiSync + "_timeout = 86400000");
            second.execute("mysql", "set global read_only = on", dialect.follow() + first.port(), "start replica");
            String replicas = "show status like '" + semiSync + "_clients'";
            Await.until("the replica", () -> field(first, replicas, "Value").equals("1"));
        }

        @Override
        public void demote() throws SQLException {
            first.execute("mysql", "set global read_only = on");
        }

        @Override
        public void promote() throws SQLException {
            cutOff();
            String received = field(second, "show replica status", dialect.received());
            second.execute(
                    "mysql",
                    "select " + dialect.await() + "('" + received + "', 600)",
                    "stop replica",
                    "set global read_only = off");
        }

        @Override
        public void beAsynchronous() throws SQLException {
            first.execute("mysql", "set global " + semiSync + "_enabled = off");
        }

        @Override
        public void cutOff() throws SQLException {
            second.execute("mysql", "stop replica io_thread");
        }

        @Override
        public void rejoin() throws SQLException {
            second.execute("mysql", "start replica io_thread");
        }

        /** Only for MariaDB, because MySQL lets nobody cancel such a wait. */
        @Override
        public List<String> waits() throws SQLException {
            return first.query(
                    "mysql",
                    "select concat('kill query id ', query_id) from information_schema.processlist"
                            + " where state like 'Waiting for semi-sync ACK%'");
        }

        /** A column of the first row. */
        private static String field(Database server, String sql, String column) throws SQLException {
            try (Connection connection = server.connect("mysql");
                    Statement statement = connection.createStatement();
                    ResultSet row = statement.executeQuery(sql)) {
                return row.next() ? row.getString(column) : "";
            }
        }
    }
}
