package dev.triumvir.spring.internal.pools;

import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;

/** Undoes {@code setSchema} and {@code setCatalog} on a pooled connection. Agroal resets only the other settings. */
final class SchemaReset {
    private static final int PATIENCE_MILLIS = 5000;

    /** The values from before the first change. */
    private record Original(String catalog, String schema, String searchPath) {}

    private final Connection connection;
    private volatile Original original;
    private volatile boolean isChanged;

    SchemaReset(Connection connection) {
        this.connection = connection;
    }

    void beforeChange() throws SQLException {
        if (original == null) {
            original = connection.getMetaData().getDatabaseProductName().equals("PostgreSQL")
                    ? new Original(null, null, searchPath())
                    : new Original(connection.getCatalog(), connection.getSchema(), null);
        }
        isChanged = true;
    }

    /** In PostgreSQL, {@code setSchema} replaces the whole path, and {@code getSchema} tells only its first schema. */
    private String searchPath() throws SQLException {
        try (Statement statement = connection.createStatement();
                ResultSet row = statement.executeQuery("show search_path")) {
            row.next();
            return row.getString(1);
        }
    }

    /** Returns false if the connection must be closed instead, because it has begun without a catalog or schema. */
    boolean reset() throws SQLException {
        if (!isChanged) {
            return true;
        }
        isChanged = false;
        if (original.searchPath() != null) {
            setSearchPath(original.searchPath());
            return true;
        }
        if (original.catalog() != null) {
            connection.setCatalog(original.catalog());
        }
        if (original.schema() != null) {
            connection.setSchema(original.schema());
        }
        return (original.catalog() != null || connection.getCatalog() == null)
                && (original.schema() != null || connection.getSchema() == null);
    }

    private void setSearchPath(String path) throws SQLException {
        int networkTimeout = connection.getNetworkTimeout();
        connection.setNetworkTimeout(Runnable::run, PATIENCE_MILLIS);
        try (PreparedStatement statement = connection.prepareStatement("select set_config('search_path', ?, false)")) {
            statement.setString(1, path);
            statement.execute();
        }
        connection.setNetworkTimeout(Runnable::run, networkTimeout);
    }
}
