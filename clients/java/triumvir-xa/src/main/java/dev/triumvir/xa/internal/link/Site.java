package dev.triumvir.xa.internal.link;

/**
 * The server that a connection has reached, as far as it tells.
 *
 * @param location the URL without parameters, the database and the user
 * @param server what tells this server from others at the same location; may be empty
 */
public record Site(String location, String server, Role role) {
    /** What a server is in its replication. */
    public enum Role {
        PRIMARY,
        /** It lists all its prepared branches. They are the primary's to finish. */
        READ_ONLY,
        /** It lists none. */
        STANDBY
    }

    public boolean isPrimary() {
        return role == Role.PRIMARY;
    }

    public boolean isSameServer(Site other) {
        return location.equals(other.location) && server.equals(other.server);
    }
}
