package dev.triumvir.xa.internal.jdbc;

import dev.triumvir.xa.internal.link.Site;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.Optional;

/**
 * Knows a PostgreSQL server by its system identifier and its timeline. A restart changes neither. A promotion begins a
 * new timeline, so a promoted copy differs from its origin.
 */
final class PostgresInfo extends DatabaseInfo {
    /** Adapters compute the same text. */
    private static final String IDENTITY = """
            SELECT concat_ws('/', 'postgres', (SELECT system_identifier FROM pg_control_system()), current_database(),
                (extract(epoch FROM pg_postmaster_start_time()) * 1000)::bigint)""";

    /** It stays as it is from the promotion until the next restart. */
    private static final String LAST_REPLAYED =
            "select ceil(extract(epoch from pg_last_xact_replay_timestamp()) * 1000)::bigint";

    PostgresInfo(Connection handle) throws SQLException {
        super(handle);
    }

    @Override
    public Site site() throws SQLException {
        boolean isStandby = ask("select pg_is_in_recovery()::text").equals(Optional.of("true"));
        return isStandby ? site(system(), Site.Role.STANDBY) : primary(timeline());
    }

    private Site primary(long timeline) throws SQLException {
        return site(system() + "/" + timeline, Site.Role.PRIMARY);
    }

    private String system() throws SQLException {
        return ask("select system_identifier from pg_control_system()").orElse("");
    }

    /** The control file would have the former timeline until the first checkpoint after a promotion. */
    private long timeline() throws SQLException {
        return ask("select pg_walfile_name(pg_current_wal_lsn())")
                .map(file -> Long.parseLong(file, 0, 8, 16))
                .orElse(0L);
    }

    @Override
    public Optional<String> identity() throws SQLException {
        return ask(IDENTITY);
    }

    @Override
    public Optional<Parent> parent() throws SQLException {
        Optional<String> millis = ask(LAST_REPLAYED);
        return millis.isEmpty()
                ? Optional.empty()
                : Optional.of(new Parent(primary(timeline() - 1), Long.parseLong(millis.get())));
    }
}
