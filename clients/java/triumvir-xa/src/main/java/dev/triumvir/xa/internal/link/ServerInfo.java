package dev.triumvir.xa.internal.link;

import java.sql.SQLException;
import java.util.Optional;

/** Asks the server at the other end of a connection who it is, and whose writes it has. */
public interface ServerInfo {
    /** The primary that this server has replaced, and the time of the last commit that it has replayed from there. */
    record Parent(Site site, long untilMillis) {}

    /**
     * How far a server has written.
     *
     * @param isSynchronous whether it answers a prepare only when a replica has that
     */
    record Progress(String position, boolean isSynchronous) {}

    Site site() throws SQLException;

    /** For operators: host, port and database. */
    String address() throws SQLException;

    /** The text by which an adapter recognises its database. */
    default Optional<String> identity() throws SQLException {
        return Optional.empty();
    }

    /** Only for a primary. */
    default Optional<Parent> parent() throws SQLException {
        return Optional.empty();
    }

    default Optional<Progress> progress() throws SQLException {
        return Optional.empty();
    }

    /** Whether this server has all that another one had written at a position of its {@link #progress}. */
    default boolean hasReplicated(String position) throws SQLException {
        return false;
    }
}
