package dev.triumvir.xa.internal.jdbc;

import dev.triumvir.xa.internal.support.Log;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.Optional;
import javax.sql.XAConnection;

/** A connection to H2. */
final class H2Link extends SqlLink {
    private final Call session = driverMethod("org.h2.jdbc.JdbcConnection", "getSession");

    /** H2 forgets its write delay at a restart. So each new connection turns that off, before its first branch. */
    H2Link(XAConnection xa, Connection handle) throws SQLException {
        super(xa, handle);
        Log.quietly(this::inspect);
    }

    @Override
    Guard newGuard() throws SQLException {
        return new H2Guard(handle);
    }

    @Override
    public Optional<String> inspect() throws SQLException {
        if (session == null) {
            return Optional.of("this driver of H2 would roll back a prepared branch when its connection is closed");
        }
        if (ServerSettings.ofH2(handle).isEmpty()) {
            return Optional.empty();
        }
        try (Statement statement = handle.createStatement()) {
            // Only an administrator may.
            Log.quietly(() -> statement.execute("set write_delay 0"));
        }
        return ServerSettings.ofH2(handle);
    }

    /** H2's close rolls back a prepared branch, unless the session has ended before. */
    @Override
    public void destroy() {
        Log.quietly(() -> ((AutoCloseable) session.run()).close());
        super.destroy();
    }
}
