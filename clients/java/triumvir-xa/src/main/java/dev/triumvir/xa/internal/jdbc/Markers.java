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
import java.util.Map;
import java.util.Optional;
import java.util.UUID;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Supplier;
import javax.sql.DataSource;

/** The markers of one kind of saga behind one pool. The manual's page "How local steps work" has the rules. */
public final class Markers {
    private static final Duration SWEEP_INTERVAL = Duration.ofMinutes(5);
    private static final String NOT_NULL_VIOLATION = "23502";
    private static final int BAD_NULL = 1048;
    /** With a binary log of statements, InnoDB refuses writes at READ COMMITTED with this error. */
    private static final int NEEDS_ROW_LOG = 1665;
    /** For the statements that no transaction's timeout limits. */
    private static final int TIMEOUT_SECONDS = 30;

    /** The value is the result and what the step has chosen, or the reason of the refusal. */
    public record Marker(boolean isRefusal, String value) {}

    private final DataSource pool;
    private final String kind;
    private final Map<String, Marker> ofTests = new ConcurrentHashMap<>();
    private final AtomicLong nextSweep = new AtomicLong(System.nanoTime());
    /** Null until it is found. Its name has the schema, because a step may choose another one for its connection. */
    private volatile MarkerSql table;

    public Markers(DataSource pool, String kind) {
        this.pool = pool;
        this.kind = kind;
    }

    /** The table for one attempt. Call it outside a transaction: it creates the table if that is missing. */
    public Step of(Json claimed, Supplier<Json> templates) throws SQLException {
        MarkerSql known = table;
        if (known == null) {
            Json all = templates.get();
            known = alone(connection -> findOrCreate(connection, all));
            table = known;
        }
        return new InTable(known, claimed);
    }

    private static MarkerSql findOrCreate(Connection connection, Json templates) throws SQLException {
        String product = connection.getMetaData().getDatabaseProductName();
        MarkerSql sql = switch (product) {
            case "PostgreSQL" -> new MarkerSql(templates.object("postgres"), true, null);
            case "MariaDB", "MySQL" -> new MarkerSql(templates.object("mariadb"), false, null);
            default ->
                throw new SQLFeatureNotSupportedException(
                        "a local step needs PostgreSQL, MariaDB or MySQL, and not " + product + ": use step()");
        };
        Optional<MarkerSql> found = find(connection, sql);
        if (found.isPresent()) {
            return found.get();
        }
        String why = "it is not there afterwards";
        try (Statement statement = connection.createStatement()) {
            statement.setQueryTimeout(TIMEOUT_SECONDS);
            // PostgreSQL runs the statements of one text in one transaction. MariaDB has only one.
            statement.execute(String.join("; ", sql.texts("create", Map.of())));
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

    private static Optional<MarkerSql> find(Connection connection, MarkerSql sql) throws SQLException {
        return query(connection, sql, "find", Map.of())
                .map(name -> new MarkerSql(sql.templates(), sql.isPostgres(), MarkerSql.unhex(name)));
    }

    private static Optional<String> query(Connection connection, MarkerSql sql, String name, Map<String, ?> values)
            throws SQLException {
        try (PreparedStatement statement = sql.prepare(connection, name, values)) {
            statement.setQueryTimeout(TIMEOUT_SECONDS);
            try (ResultSet row = statement.executeQuery()) {
                return row.next() ? Optional.of(row.getString(1)) : Optional.empty();
            }
        }
    }

    /** Each statement commits by itself, also if the pool's connections do not. */
    private <T> T alone(Work<T> work) throws SQLException {
        try (Connection connection = pool.getConnection()) {
            return AutoCommit.run(connection, work);
        }
    }

    /** What one attempt does with the table. */
    public interface Step {
        /** Makes the pool enlist its connection in the thread's transaction. */
        void enter() throws SQLException;

        /** The last statement of the branch on this connection. */
        void insert(Link link, Marker marker) throws SQLException;

        /** Returns only a marker that would survive a failover. Call it outside a transaction. */
        Optional<Marker> read() throws SQLException;

        /** Deletes the expired markers in the background, unless that was done lately. */
        void sweepIfDue();
    }

    /** The markers of a test with an outer transaction, in which nothing can be durable. */
    public Step inMemory(String key) {
        return new Step() {
            @Override
            public void enter() throws SQLException {
                pool.getConnection().close();
            }

            @Override
            public void insert(Link link, Marker marker) throws SQLException {
                if (ofTests.putIfAbsent(key, marker) != null) {
                    throw new SQLException("another attempt has been faster");
                }
            }

            @Override
            public Optional<Marker> read() {
                return Optional.ofNullable(ofTests.get(key));
            }

            @Override
            public void sweepIfDue() {}
        };
    }

    private final class InTable implements Step {
        private final MarkerSql known;
        private final Json claimed;

        InTable(MarkerSql known, Json claimed) {
            this.known = known;
            this.claimed = claimed;
        }

        @Override
        public void enter() throws SQLException {
            try (Connection connection = pool.getConnection();
                    Statement statement = connection.createStatement()) {
                if (known.isPostgres()) {
                    // The server frees the locks of a worker that is paused.
                    statement.execute(
                            "SET LOCAL idle_in_transaction_session_timeout = " + claimed.number("timeout_millis"));
                }
            }
        }

        @Override
        public void insert(Link link, Marker marker) throws SQLException {
            Map<String, Object> values = Map.of(
                    "id", claimed.text("key"),
                    "kind", kind,
                    "at_millis", claimed.object("local").number("at_millis"),
                    "saga", MarkerSql.hex(claimed.text("saga")),
                    "step", claimed.text("step"),
                    "refused", marker.isRefusal() ? 1 : 0,
                    "value", MarkerSql.hex(marker.value()));
            try (PreparedStatement statement = known.prepare(((SqlLink) link).handle, "insert", values)) {
                if (statement.executeUpdate() != 1) {
                    throw new SQLException("the table has not taken the marker");
                }
            } catch (SQLException e) {
                if (NOT_NULL_VIOLATION.equals(e.getSQLState()) || e.getErrorCode() == BAD_NULL) {
                    throw new SQLException("the attempt is more than a day old, by the database's clock");
                }
                // Without its cause, it does not look like a unique violation of the application.
                throw Failures.isUniqueViolation(e) ? new SQLException("another attempt has been faster") : e;
            }
        }

        @Override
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
            readCommitted(connection);
            return query(connection, known, "read", Map.of("id", claimed.text("key")))
                    .map(row -> row.split(",", -1))
                    .map(fields -> new Marker(fields[1].equals("1"), MarkerSql.unhex(fields[2])));
        }

        /** For the next statement. A driver's idea of the level can be stale. PostgreSQL has no lower one. */
        private void readCommitted(Connection connection) throws SQLException {
            if (!known.isPostgres()) {
                try (Statement statement = connection.createStatement()) {
                    statement.execute("SET TRANSACTION ISOLATION LEVEL READ COMMITTED");
                }
            }
        }

        /** The standby that has this write has all that was visible before. */
        private void confirm(Connection connection) throws SQLException {
            String[] writes = known.texts("confirm", Map.of("random_id", UUID.randomUUID(), "kind", kind));
            Duration limit = Duration.ofSeconds(TIMEOUT_SECONDS);
            boolean isAcknowledged = known.isPostgres()
                    ? PostgresStandby.acknowledges(connection, String.join("; ", writes), limit)
                    : SemiSync.acknowledges(connection, writes);
            if (!isAcknowledged) {
                throw Receipt.unacknowledged();
            }
        }

        @Override
        public void sweepIfDue() {
            long now = System.nanoTime();
            long due = nextSweep.get();
            if (now - due >= 0 && nextSweep.compareAndSet(due, now + SWEEP_INTERVAL.toNanos())) {
                Worker.spawn("markers-" + kind, this::sweep);
            }
        }

        private void sweep() {
            try {
                while (alone(this::deleteSome) > 0) {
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
            long before = claimed.object("local").number("expired_before_millis");
            Map<String, Object> values = Map.of("kind", kind, "before_millis", before);
            if (query(connection, known, "has_expired", values).isEmpty()) {
                return 0;
            }
            int isolation = connection.getTransactionIsolation();
            connection.setTransactionIsolation(level);
            try (PreparedStatement statement = known.prepare(connection, "delete_expired", values)) {
                statement.setQueryTimeout(TIMEOUT_SECONDS);
                return statement.executeUpdate();
            } finally {
                Log.quietly(() -> connection.setTransactionIsolation(isolation));
            }
        }
    }
}
