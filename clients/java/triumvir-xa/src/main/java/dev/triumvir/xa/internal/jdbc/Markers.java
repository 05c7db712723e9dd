package dev.triumvir.xa.internal.jdbc;

import dev.triumvir.xa.internal.cluster.Json;
import dev.triumvir.xa.internal.jdbc.AutoCommit.Work;
import dev.triumvir.xa.internal.link.Failures;
import dev.triumvir.xa.internal.link.Link;
import dev.triumvir.xa.internal.link.Receipt;
import dev.triumvir.xa.internal.support.Log;
import dev.triumvir.xa.internal.support.Worker;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.SQLFeatureNotSupportedException;
import java.sql.Statement;
import java.time.Duration;
import java.util.Optional;
import java.util.UUID;
import java.util.concurrent.atomic.AtomicLong;
import javax.sql.DataSource;

/** The markers of one kind of saga behind one pool. The manual's page "How local steps work" has the rules. */
public final class Markers {
    private static final Duration SWEEP_INTERVAL = Duration.ofMinutes(5);
    private static final int SWEEP_ROWS = 500;
    /** With a binary log of statements, InnoDB refuses writes at READ COMMITTED with this error. */
    private static final int NEEDS_ROW_LOG = 1665;
    /** For the statements that no transaction's timeout limits. */
    private static final int TIMEOUT_SECONDS = 30;

    /** The value is the result and what the step has chosen, or the reason of the refusal. */
    public record Marker(boolean isRefusal, String value) {}

    /** Its name has the schema, because a step may choose another one for its connection. */
    private record Table(MarkerSql sql, String name) {}

    private final DataSource pool;
    private final String kind;
    private final AtomicLong nextSweep = new AtomicLong(System.nanoTime());
    /** Null until it is found. */
    private volatile Table table;

    public Markers(DataSource pool, String kind) {
        this.pool = pool;
        this.kind = kind;
    }

    /** The table for one attempt. Call it outside a transaction: it creates the table if that is missing. */
    public Step of(Json claimed) throws SQLException {
        Table known = table;
        if (known == null) {
            known = alone(Markers::findOrCreate);
            table = known;
        }
        return new Step(known, claimed);
    }

    private static Table findOrCreate(Connection connection) throws SQLException {
        String product = connection.getMetaData().getDatabaseProductName();
        MarkerSql sql = switch (product) {
            case "PostgreSQL" -> MarkerSql.POSTGRES;
            case "MariaDB", "MySQL" -> MarkerSql.MARIADB;
            default ->
                throw new SQLFeatureNotSupportedException(
                        "a local step needs PostgreSQL, MariaDB or MySQL, and not " + product + ": use step()");
        };
        Optional<Table> found = find(connection, sql);
        if (found.isPresent()) {
            return found.get();
        }
        String why = "it is not there afterwards";
        try (Statement statement = connection.createStatement()) {
            statement.setQueryTimeout(TIMEOUT_SECONDS);
            statement.execute(sql.create());
        } catch (SQLException e) {
            // Another worker may have been faster.
            why = Log.describe(e);
        }
        found = find(connection, sql);
        if (found.isEmpty()) {
            throw new SQLException("cannot create the table triumvir_step: " + why + ". Create it in a migration, as"
                    + " the manual's page \"Local steps\" shows, and grant SELECT, INSERT and DELETE on it");
        }
        return found.get();
    }

    private static Optional<Table> find(Connection connection, MarkerSql sql) throws SQLException {
        try (Statement statement = connection.createStatement();
                ResultSet row = statement.executeQuery(sql.findSchema())) {
            return row.next() ? Optional.of(new Table(sql, row.getString(1) + ".triumvir_step")) : Optional.empty();
        }
    }

    /** Each statement commits by itself, also if the pool's connections do not. */
    private <T> T alone(Work<T> work) throws SQLException {
        try (Connection connection = pool.getConnection()) {
            return AutoCommit.run(connection, work);
        }
    }

    /** What one attempt does with the table. */
    public final class Step {
        private final Table known;
        private final Json claimed;

        private Step(Table known, Json claimed) {
            this.known = known;
            this.claimed = claimed;
        }

        /** Makes the pool enlist its connection in the thread's transaction. */
        public void enter() throws SQLException {
            try (Connection connection = pool.getConnection();
                    Statement statement = connection.createStatement()) {
                if (known.sql().equals(MarkerSql.POSTGRES)) {
                    // The server frees the locks of a worker that is paused.
                    statement.execute(
                            "SET LOCAL idle_in_transaction_session_timeout = " + claimed.number("timeout_millis"));
                }
            }
        }

        /** The last statement of the branch on this connection. */
        public void insert(Link link, Marker marker) throws SQLException {
            long millis = claimed.object("local").number("at_millis");
            String sql = known.sql().insert().formatted(known.name());
            int rows;
            try (PreparedStatement statement = ((SqlLink) link).handle.prepareStatement(sql)) {
                statement.setString(1, claimed.text("key"));
                statement.setString(2, kind);
                statement.setLong(3, millis);
                statement.setString(4, claimed.text("saga"));
                statement.setString(5, claimed.text("step"));
                statement.setBoolean(6, marker.isRefusal());
                statement.setString(7, marker.value());
                statement.setLong(8, millis);
                rows = statement.executeUpdate();
            } catch (SQLException e) {
                // Without its cause, it does not look like a unique violation of the application.
                throw Failures.isUniqueViolation(e) ? new SQLException("another attempt has been faster") : e;
            }
            if (rows != 1) {
                throw new SQLException("the attempt is more than a day old, by the database's clock");
            }
        }

        /** Returns only a marker that would survive a failover. Call it outside a transaction. */
        public Optional<Marker> read() throws SQLException {
            Work<Optional<Marker>> read = connection -> {
                if (select(connection).isEmpty()) {
                    return Optional.empty();
                }
                confirm(connection);
                // A driver or a proxy may have moved the connection to another server.
                return select(connection);
            };
            try {
                return alone(read);
            } catch (SQLException e) {
                // The table may have been dropped.
                table = null;
                throw e;
            }
        }

        private Optional<Marker> select(Connection connection) throws SQLException {
            String sql = "SELECT refused, value FROM " + known.name() + " WHERE id = ?";
            try (PreparedStatement statement = connection.prepareStatement(sql)) {
                statement.setQueryTimeout(TIMEOUT_SECONDS);
                statement.setString(1, claimed.text("key"));
                readCommitted(connection);
                try (ResultSet row = statement.executeQuery()) {
                    return row.next() ? Optional.of(new Marker(row.getBoolean(1), row.getString(2))) : Optional.empty();
                }
            }
        }

        /** For the next statement. A driver's idea of the level can be stale. PostgreSQL has no lower one. */
        private void readCommitted(Connection connection) throws SQLException {
            if (known.sql().equals(MarkerSql.MARIADB)) {
                try (Statement statement = connection.createStatement()) {
                    statement.execute("SET TRANSACTION ISOLATION LEVEL READ COMMITTED");
                }
            }
        }

        /** The standby that has this write has all that was visible before. A kind needs no escaping. */
        private void confirm(Connection connection) throws SQLException {
            UUID id = UUID.randomUUID();
            String insert = "INSERT INTO " + known.name() + " (id, kind, at_millis, saga, step, refused, value)"
                    + " VALUES ('" + id + "', '" + kind + "', 0, '-', '-', false, '-')";
            String delete = "DELETE FROM " + known.name() + " WHERE id = '" + id + "'";
            Duration limit = Duration.ofSeconds(TIMEOUT_SECONDS);
            boolean isAcknowledged = known.sql().equals(MarkerSql.MARIADB)
                    ? SemiSync.acknowledges(connection, insert, delete)
                    : PostgresStandby.acknowledges(connection, insert + "; " + delete, limit);
            if (!isAcknowledged) {
                throw Receipt.unacknowledged();
            }
        }

        /** Deletes the expired markers in the background, unless that was done lately. */
        public void sweepIfDue() {
            long now = System.nanoTime();
            long due = nextSweep.get();
            if (now - due >= 0 && nextSweep.compareAndSet(due, now + SWEEP_INTERVAL.toNanos())) {
                Worker.spawn("markers-" + kind, this::sweep);
            }
        }

        private void sweep() {
            try {
                while (alone(this::deleteSome) == SWEEP_ROWS) {
                    // Between two batches, the steps can have the connection.
                    nextSweep.set(System.nanoTime() + SWEEP_INTERVAL.toNanos());
                }
            } catch (SQLException | RuntimeException e) {
                Log.warn("cannot delete the expired markers of " + kind + ", and will try again: " + Log.describe(e));
            }
        }

        private int deleteSome(Connection connection) throws SQLException {
            try {
                // At a higher level, InnoDB locks the gaps into which steps insert.
                return deleteAt(connection, Connection.TRANSACTION_READ_COMMITTED);
            } catch (SQLException e) {
                if (e.getErrorCode() != NEEDS_ROW_LOG) {
                    throw e;
                }
                return deleteAt(connection, Connection.TRANSACTION_REPEATABLE_READ);
            }
        }

        private int deleteAt(Connection connection, int level) throws SQLException {
            int isolation = connection.getTransactionIsolation();
            connection.setTransactionIsolation(level);
            try (PreparedStatement statement =
                    connection.prepareStatement(known.sql().delete().formatted(known.name(), SWEEP_ROWS))) {
                statement.setQueryTimeout(TIMEOUT_SECONDS);
                statement.setString(1, kind);
                statement.setLong(2, claimed.object("local").number("expired_before_millis"));
                return statement.executeUpdate();
            } finally {
                Log.quietly(() -> connection.setTransactionIsolation(isolation));
            }
        }
    }
}
