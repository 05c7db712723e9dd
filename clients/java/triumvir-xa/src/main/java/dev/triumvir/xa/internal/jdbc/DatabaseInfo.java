package dev.triumvir.xa.internal.jdbc;

import dev.triumvir.xa.internal.link.Addresses;
import dev.triumvir.xa.internal.link.ServerInfo;
import dev.triumvir.xa.internal.link.Site;
import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.HashSet;
import java.util.Optional;
import java.util.Set;
import java.util.regex.MatchResult;
import java.util.regex.Pattern;
import java.util.stream.Collectors;

/** What any JDBC driver tells about its server. */
class DatabaseInfo implements ServerInfo {
    /** The parameters that choose a server. All others may change while the server stays the same. */
    private static final Pattern ROUTING = Pattern.compile("(?i)(?<=[?&;])(?:socketFactoryArg|cloudSqlInstance"
            + "|alloydbInstanceName|unixSocketPath|junixsocket\\.file|localSocket|host|port|service|serverName"
            + "|instanceName|portNumber|tns_admin)=[^&;]+"
            + "|(?<=[=+ -]|%20)(?:endpoint|project|cluster)(?:=|%3D)[\\w.-]+");
    /** The classes of SQLSTATE for a missing right, a missing function, and a function that this server refuses. */
    private static final Pattern REFUSAL = Pattern.compile("(?:42|0A|55|XX)...");

    private static final int UNKNOWN_VARIABLE = 1193;

    final Connection handle;

    private final String url;
    private final String location;
    private final String routing;
    private final String database;
    /** They are not sent again, because the server would log each. */
    private final Set<String> refused = new HashSet<>();

    DatabaseInfo(Connection handle) throws SQLException {
        this.handle = handle;
        DatabaseMetaData server = handle.getMetaData();
        url = String.valueOf(server.getURL());
        database = handle.getCatalog();
        // MySQL's driver appends the client's host.
        String user = String.valueOf(server.getUserName()).replaceFirst("@[^@]*$", "");
        location = url.replaceFirst("(?s)[?;].*", "").replaceFirst(".*@", "") + "\n" + database + "\n" + user;
        routing = ROUTING.matcher(url).results().map(MatchResult::group).sorted().collect(Collectors.joining("&"));
    }

    static ServerInfo of(Connection handle) throws SQLException {
        return switch (handle.getMetaData().getDatabaseProductName()) {
            case "PostgreSQL" -> new PostgresInfo(handle);
            case "MariaDB", "MySQL" -> new MariaDbInfo(handle);
            default -> new DatabaseInfo(handle);
        };
    }

    @Override
    public Site site() throws SQLException {
        return site("", Site.Role.PRIMARY);
    }

    final Site site(String id, Site.Role role) {
        return new Site(location, id + routing, role);
    }

    @Override
    public final String address() throws SQLException {
        String hosts = Addresses.hosts(url).orElse(handle.getMetaData().getDatabaseProductName());
        return database == null || database.isEmpty() ? hosts : hosts + "/" + database;
    }

    /** The first value of a query. Empty if it is null, or the server does not tell it to this user. */
    final Optional<String> ask(String sql) throws SQLException {
        if (refused.contains(sql)) {
            return Optional.empty();
        }
        try (Statement statement = handle.createStatement();
                ResultSet row = statement.executeQuery(sql)) {
            return Optional.ofNullable(row.next() ? row.getString(1) : null);
        } catch (SQLException e) {
            if (e.getErrorCode() != UNKNOWN_VARIABLE
                    && !REFUSAL.matcher(String.valueOf(e.getSQLState())).matches()) {
                throw e;
            }
            refused.add(sql);
            return Optional.empty();
        } finally {
            // An open transaction would keep a branch from starting.
            if (!handle.isClosed() && !handle.getAutoCommit()) {
                handle.rollback();
            }
        }
    }
}
