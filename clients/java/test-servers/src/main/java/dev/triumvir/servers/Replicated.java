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

    private Replicated(Database first, Database second) {
        this.first = first;
        this.second = second;
        router = new Router(first);
    }

    /** Starts a pair of {@code postgres}, {@code mariadb} or {@code mysql}. */
    public static Replicated start(String kind) throws SQLException {
        return switch (kind) {
            case "postgres" -> new PostgresPair(Postgres.start());
            case "mariadb" -> new MariaDbPair();
            default -> new MySqlPair();
        };
    }

    /** The first server no longer accepts writes, but runs. */
    public abstract void demote() throws SQLException, IOException;

    /** The second server applies what it has received, stops replicating, and accepts writes. */
    public abstract void promote() throws SQLException;

    /** The first server no longer waits for its replica. */
    public abstract void beAsynchronous() throws SQLException;

    @Override
    public final void close() throws IOException {
        router.close();
        first.close();
        second.close();
    }

    /** A column of the first row. */
    private static String field(Database server, String sql, String column) throws SQLException {
        try (Connection connection = server.connect("mysql");
                Statement statement = connection.createStatement();
                ResultSet row = statement.executeQuery(sql)) {
            return row.next() ? row.getString(column) : "";
        }
    }

    private static final class PostgresPair extends Replicated {
        private final Postgres primary;

        PostgresPair(Postgres primary) throws SQLException {
            super(primary, primary.startStandby());
            this.primary = primary;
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
    }

    private static final class MariaDbPair extends Replicated {
        MariaDbPair() throws SQLException {
            super(
                    server("--server-id=1", "--rpl-semi-sync-master-enabled"),
                    server("--server-id=2", "--rpl-semi-sync-slave-enabled"));
            second.execute(
                    "mysql",
                    "set global read_only = on",
                    "change master to master_host = '127.0.0.1', master_port = " + first.port()
                            + ", master_user = 'root', master_use_gtid = slave_pos",
                    "start slave");
            Await.until("the replica", () -> field(first, "show status like 'Rpl_semi_sync_master_clients'", "Value")
                    .equals("1"));
        }

        private static Database server(String id, String role) {
            return MariaDb.start(
                    id, role, "--log-bin=log", "--sync-binlog=1", "--rpl-semi-sync-master-timeout=86400000");
        }

        @Override
        public void demote() throws SQLException {
            first.execute("mysql", "set global read_only = on");
        }

        @Override
        public void promote() throws SQLException {
            second.execute("mysql", "stop slave io_thread");
            String received = field(second, "show slave status", "Gtid_IO_Pos");
            second.execute(
                    "mysql",
                    "select master_gtid_wait('" + received + "', 600)",
                    "stop slave",
                    "set global read_only = off");
        }

        @Override
        public void beAsynchronous() throws SQLException {
            first.execute("mysql", "set global rpl_semi_sync_master_enabled = off");
        }
    }

    private static final class MySqlPair extends Replicated {
        MySqlPair() throws SQLException {
            super(server(1, "source"), server(2, "replica"));
            first.execute("mysql", "set global rpl_semi_sync_source_timeout = 86400000");
            second.execute(
                    "mysql",
                    "set global read_only = on",
                    "change replication source to source_host = '127.0.0.1', source_port = " + first.port()
                            + ", source_user = 'root', source_auto_position = 1",
                    "start replica");
            Await.until("the replica", () -> field(first, "show status like 'Rpl_semi_sync_source_clients'", "Value")
                    .equals("1"));
        }

        private static Database server(int id, String role) {
            return MySql.start(
                    "--server-id=" + id,
                    "--gtid-mode=ON",
                    "--enforce-gtid-consistency",
                    "--plugin-load-add=semisync_" + role + ".so",
                    "--rpl-semi-sync-" + role + "-enabled");
        }

        @Override
        public void demote() throws SQLException {
            first.execute("mysql", "set global read_only = on");
        }

        @Override
        public void promote() throws SQLException {
            second.execute("mysql", "stop replica io_thread");
            String received = field(second, "show replica status", "Retrieved_Gtid_Set");
            second.execute(
                    "mysql",
                    "select wait_for_executed_gtid_set('" + received + "', 600)",
                    "stop replica",
                    "set global read_only = off");
        }

        @Override
        public void beAsynchronous() throws SQLException {
            first.execute("mysql", "set global rpl_semi_sync_source_enabled = off");
        }
    }
}
