package dev.triumvir.xa.internal.jdbc;

import dev.triumvir.xa.internal.link.Site;
import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.SQLException;
import java.util.List;
import java.util.Optional;
import java.util.regex.Pattern;

/**
 * Knows a MariaDB or MySQL server by its id, and by where it runs. MySQL's id is copied with the data directory, and
 * MariaDB's is only a hash of the port and a MAC address. GTIDs tell whether a server has replicated another one.
 */
final class MariaDbInfo extends DatabaseInfo {
    /** Adapters compute the same text. */
    static final String IDENTITY = """
            SELECT concat_ws('/', 'mysql', @@hostname, @@port, @@server_id, \
            unix_timestamp() - CAST(variable_value AS SIGNED))
            FROM /*M! information_schema. */ /*!80000 performance_schema. */ global_status \
            WHERE variable_name = 'UPTIME'""";

    private static final String WHERE = "select concat_ws('/', @@hostname, @@port, @@datadir, @@global.server_id)";
    private static final String IS_WRITABLE =
            "select concat(@@read_only) in ('0', 'OFF') and concat(@@innodb_read_only) in ('0', 'OFF')";

    /** A GTID of MariaDB. */
    private record Gtid(String domain, String server, long sequence) {
        private static final Pattern TEXT = Pattern.compile("(\\d+)-(\\d+)-(\\d+)");

        static List<Gtid> all(String text) {
            return TEXT.matcher(text)
                    .results()
                    .map(one -> new Gtid(one.group(1), one.group(2), Long.parseUnsignedLong(one.group(3))))
                    .toList();
        }

        boolean includes(Gtid other) {
            return domain.equals(other.domain) && server.equals(other.server) && sequence >= other.sequence;
        }
    }

    private final boolean isMariaDb;

    MariaDbInfo(Connection handle) throws SQLException {
        super(handle);
        isMariaDb = isMariaDb(handle);
    }

    /** Each of the two drivers works with both servers. */
    static boolean isMariaDb(Connection connection) throws SQLException {
        DatabaseMetaData server = connection.getMetaData();
        return (server.getDatabaseProductName() + server.getDatabaseProductVersion()).contains("MariaDB");
    }

    @Override
    public Site site() throws SQLException {
        String id = text(isMariaDb ? "select @@server_uid" : "select @@server_uuid") + "/" + text(WHERE);
        return site(id, text(IS_WRITABLE).equals("0") ? Site.Role.READ_ONLY : Site.Role.PRIMARY);
    }

    @Override
    public Optional<String> identity() throws SQLException {
        return ask(IDENTITY);
    }

    @Override
    public Optional<Progress> progress() throws SQLException {
        String position = isMariaDb
                ? ownGtids()
                : text("select if(@@global.gtid_mode = 'ON', @@global.gtid_executed, '')");
        if (position.isEmpty()) {
            return Optional.empty();
        }
        String isSynchronous = "select 1 from " + (isMariaDb ? "information_schema" : "performance_schema")
                + ".global_status where variable_value = 'ON'"
                + " and variable_name in ('Rpl_semi_sync_master_status', 'Rpl_semi_sync_source_status')";
        return Optional.of(new Progress(position, ask(isSynchronous).isPresent()));
    }

    /** The last transaction of each domain that this MariaDB has written itself. */
    private String ownGtids() throws SQLException {
        String own = serverId();
        return String.join(
                ",",
                Gtid.all(text("select @@global.gtid_binlog_state")).stream()
                        .filter(one -> one.server().equals(own))
                        .map(one -> one.domain() + "-" + own + "-" + Long.toUnsignedString(one.sequence()))
                        .toList());
    }

    @Override
    public boolean hasReplicated(String position) throws SQLException {
        if (!isMariaDb) {
            return position.matches("[\\w\\s:,-]+")
                    && text("select gtid_subset('" + position + "', @@global.gtid_executed)")
                            .equals("1");
        }
        // Unrelated servers often have the same server id, and then the same GTIDs.
        String own = serverId();
        List<Gtid> has = Gtid.all(text("select concat_ws(',', @@global.gtid_slave_pos, @@global.gtid_binlog_state)"));
        return Gtid.all(position).stream()
                .allMatch(needed -> !needed.server().equals(own) && has.stream().anyMatch(one -> one.includes(needed)));
    }

    private String serverId() throws SQLException {
        return text("select @@global.server_id");
    }

    private String text(String sql) throws SQLException {
        return ask(sql).orElse("");
    }
}
