package dev.triumvir.xa.internal.jdbc;

import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;

/** Finds the versions and settings with which a server can lose a prepared branch, or its commit. */
final class ServerSettings {
    /** The first version that keeps a prepared branch when its connection ends. */
    private static final int[] MARIADB_MIN = {10, 5, 2};
    /** The same limit as the adapter's. */
    private static final int[] MYSQL_MIN = {8, 0, 30};

    private ServerSettings() {}

    static Optional<String> ofMariaDb(Connection connection) throws SQLException {
        return ofMariaDb(read(
                connection,
                "show global variables where variable_name in ('version', 'wsrep_on', 'log_bin', 'sync_binlog',"
                        + " 'innodb_flush_log_at_trx_commit', 'xa_detach_on_prepare')"));
    }

    /** Also for MySQL. */
    static Optional<String> ofMariaDb(Map<String, String> settings) {
        String version = settings.getOrDefault("version", "0");
        int[] numbers = Arrays.stream(version.split("\\D+", -1))
                .limit(3)
                .mapToInt(digits -> digits.isEmpty() ? 0 : Integer.parseInt(digits))
                .toArray();
        if (Arrays.compare(numbers, version.contains("MariaDB") ? MARIADB_MIN : MYSQL_MIN) < 0) {
            return Optional.of("the server is " + version + ". Use MariaDB 10.5.2, MySQL 8.0.30, or a later version");
        }
        if ("ON".equals(settings.get("wsrep_on"))) {
            return Optional.of("a Galera cluster has no XA transactions. Use a server with wsrep_on=OFF");
        }
        // MariaDB's value 3 flushes even more often.
        return require(settings, "innodb_flush_log_at_trx_commit", "1", "3")
                .or(() -> "ON".equals(settings.get("log_bin"))
                        ? require(settings, "sync_binlog", "1")
                        : Optional.empty())
                .or(() -> require(settings, "xa_detach_on_prepare", "ON"));
    }

    private static Optional<String> require(Map<String, String> settings, String name, String... allowed) {
        return Optional.ofNullable(settings.get(name))
                .filter(value -> !List.of(allowed).contains(value))
                .map(value -> name + " is " + value + ", so prepared branches can be lost or stay locked. Run"
                        + " `SET GLOBAL " + name + " = " + allowed[0] + "` as an administrator, and set it in the"
                        + " server's configuration file");
    }

    /** PostgreSQL always flushes a prepare and its commit. Only the wait for standby servers can be turned off. */
    static Optional<String> ofPostgres(Connection connection) throws SQLException {
        Map<String, String> settings = read(
                connection,
                "select name, current_setting(name) from unnest(array['max_prepared_transactions',"
                        + " 'synchronous_commit', 'synchronous_standby_names']) as name");
        if (settings.get("max_prepared_transactions").equals("0")) {
            return Optional.of("max_prepared_transactions is 0. Run `ALTER SYSTEM SET max_prepared_transactions = 100`"
                    + " as a superuser, and restart the server");
        }
        return Optional.of(settings.get("synchronous_commit"))
                .filter(value -> value.equals("off") || value.equals("local"))
                .filter(value -> !settings.get("synchronous_standby_names").isEmpty())
                .map(value -> "synchronous_commit is " + value + ", so a failover to the synchronous standby can lose"
                        + " prepared branches. Set it to on for the application's role");
    }

    /** A database in memory promises nothing. The capitals work with every setting for the case of names. */
    static Optional<String> ofH2(Connection connection) throws SQLException {
        Map<String, String> settings =
                read(connection, "select * from INFORMATION_SCHEMA.SETTINGS where database_path() is not null");
        return Optional.ofNullable(settings.get("WRITE_DELAY"))
                .filter(value -> !value.equals("0"))
                .map(value -> "WRITE_DELAY is " + value + ", so a crash can lose commits. Log in as an"
                        + " administrator, who can set it to 0");
    }

    static Map<String, String> read(Connection connection, String query) throws SQLException {
        try (Statement statement = connection.createStatement();
                ResultSet rows = statement.executeQuery(query)) {
            var settings = new HashMap<String, String>();
            while (rows.next()) {
                settings.put(rows.getString(1), rows.getString(2));
            }
            return settings;
        }
    }
}
