package dev.triumvir.xa;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.triumvir.xa.internal.cluster.Json;
import dev.triumvir.xa.internal.cluster.Messages;
import dev.triumvir.xa.internal.cluster.Parts;
import dev.triumvir.xa.internal.cluster.SagaCalls;
import dev.triumvir.xa.internal.cluster.Traces;
import dev.triumvir.xa.internal.support.Log;
import java.math.BigDecimal;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.time.Instant;
import java.time.ZoneOffset;
import java.time.temporal.ChronoUnit;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.function.Supplier;

/**
 * Writes rows of the table {@code triumvir_outbox}, which the cluster delivers if their transaction commits. It needs
 * neither a {@link Triumvir} nor JTA. The Spring Boot starter provides one as a bean.
 *
 * <pre>{@code
 * connection.setAutoCommit(false);
 * statement.executeUpdate("insert into orders values (42)");
 * Outbox.on(connection).publish("events", "orders.created", Map.of("order", 42));
 * connection.commit();
 * }</pre>
 *
 * <p>Each call writes one row. Its values are as for {@link Triumvir#add}, or for a saga as in {@link SagaJson}. For a
 * row that no cluster would deliver, it writes nothing, and throws {@link IllegalArgumentException}.
 */
public final class Outbox {
    private static final int PART_BYTES_MAX = 2 << 20;
    // The range of a timestamp in MariaDB and MySQL. Outside it, FROM_UNIXTIME can return NULL, which means at once.
    private static final Instant FIRST = Instant.ofEpochSecond(1);
    private static final Instant LAST = Instant.ofEpochSecond(Integer.MAX_VALUE);
    // MariaDB and MySQL convert a time to the zone of the session and back. In the hour that occurs twice, that can
    // make it early. This expression then adds the difference, so that the row is late instead.
    private static final String NEVER_EARLY =
            "(SELECT FROM_UNIXTIME(GREATEST(t, 2 * t - UNIX_TIMESTAMP(FROM_UNIXTIME(t))))"
                    + " FROM (SELECT CAST(? AS DECIMAL(16, 6)) AS t) AS given)";

    /**
     * One row.
     *
     * @param at a participant, or {@code saga.KIND}
     * @param part JSON
     */
    public record Row(String at, String part) {
        /** The part as maps, lists, text, numbers and booleans, for the assertions of a test. */
        public Map<?, ?> fields() {
            return Json.parse(part.getBytes(UTF_8)).fields();
        }

        /** Inserts it, and does not commit. */
        public void insert(Connection connection) throws SQLException {
            try (PreparedStatement statement =
                    connection.prepareStatement("INSERT INTO triumvir_outbox (at, part) VALUES (?, ?)")) {
                statement.setString(1, at);
                statement.setString(2, part);
                statement.executeUpdate();
            }
        }

        /** Inserts it with the earliest time of its delivery, and does not commit. See {@link Outbox#notBefore}. */
        public void insert(Connection connection, Instant notBefore) throws SQLException {
            String product = connection.getMetaData().getDatabaseProductName();
            boolean isMySql = product.equals("MySQL") || product.equals("MariaDB");
            if (isMySql && notBefore.isAfter(LAST)) {
                throw new IllegalArgumentException("in MariaDB and MySQL, notBefore is at most " + LAST);
            }
            // Rounding up to the column's precision keeps the row from being early.
            Instant time = notBefore.isBefore(FIRST) ? FIRST : notBefore.plusNanos(999).truncatedTo(ChronoUnit.MICROS);
            String insert = "INSERT INTO triumvir_outbox (at, part, not_before) VALUES (?, ?, "
                    + (isMySql ? NEVER_EARLY : "?") + ")";
            try (PreparedStatement statement = connection.prepareStatement(insert)) {
                statement.setString(1, at);
                statement.setString(2, part);
                if (isMySql) {
                    BigDecimal fraction = BigDecimal.valueOf(time.getNano() / 1000, 6);
                    statement.setBigDecimal(3, fraction.add(BigDecimal.valueOf(time.getEpochSecond())));
                } else {
                    statement.setObject(3, time.atOffset(ZoneOffset.UTC));
                }
                statement.executeUpdate();
            }
        }
    }

    /** Stores the rows. */
    @FunctionalInterface
    public interface Writer {
        /** Stores a row. The caller of the outbox gets an {@link OutboxException} for an {@code SQLException}. */
        void write(Row row) throws SQLException;

        /**
         * Stores a row of {@link Outbox#notBefore}. The default throws {@link UnsupportedOperationException}, because a
         * row without its time would be delivered at once.
         */
        default void write(Row row, Instant notBefore) throws SQLException {
            throw new UnsupportedOperationException(
                    "this Outbox.Writer cannot store the time of notBefore: implement write(Row, Instant)");
        }
    }

    private final Writer writer;
    private final Supplier<String> traceparent;
    /** Null if the rows are due at once. */
    private final Instant notBefore;

    private Outbox(Writer writer, Supplier<String> traceparent, Instant notBefore) {
        this.writer = Objects.requireNonNull(writer, "writer");
        this.traceparent = Objects.requireNonNull(traceparent, "traceparent");
        this.notBefore = notBefore;
    }

    /** The rows commit or roll back with the other statements of this connection. With autocommit, that is at once. */
    public static Outbox on(Connection connection) {
        Objects.requireNonNull(connection, "connection");
        return to(new Writer() {
            @Override
            public void write(Row row) throws SQLException {
                row.insert(connection);
            }

            @Override
            public void write(Row row, Instant time) throws SQLException {
                row.insert(connection, time);
            }
        });
    }

    /** For a library that finds its connection itself. A unit test collects the rows with {@code to(list::add)}. */
    public static Outbox to(Writer writer) {
        return new Outbox(writer, () -> null, null);
    }

    /** A copy whose messages have the header {@code traceparent}, unless this supplies null or they have their own. */
    public Outbox traced(Supplier<String> traceparent) {
        return new Outbox(writer, traceparent, notBefore);
    }

    /**
     * A copy whose rows are delivered no earlier than this time, and keep no order with other rows. The table needs the
     * column {@code not_before}, which {@code triumvir outbox migration} adds. In MariaDB and MySQL, a write throws
     * {@link IllegalArgumentException} for a time after 2038-01-19T03:14:07Z.
     */
    public Outbox notBefore(Instant time) {
        return new Outbox(writer, traceparent, Objects.requireNonNull(time, "time"));
    }

    /** Publishes a message through the adapter of a broker, with the arguments of {@link Triumvir#publish}. */
    public void publish(String participant, String to, Object data) {
        publish(participant, to, data, Map.of());
    }

    /** Publishes a message with headers. */
    public void publish(String participant, String to, Object data, Map<String, String> headers) {
        publish(participant, List.of(Messages.of(to, data, headers)));
    }

    /** Publishes 1 to 1,000 messages with the fields of the HTTP API, such as {@code to}, {@code key} and {@code data}. */
    public void publish(String participant, List<? extends Map<String, ?>> messages) {
        Map<String, Object> part = Parts.checked(participant, Map.of("publish", messages));
        List<?> checked = Messages.checked((List<?>) part.get("publish"), Traces.parent(traceparent));
        write(participant, Map.of("publish", checked));
    }

    /** Starts a saga of this kind. The input may be null. */
    public void start(String kind, String key, Object input) {
        writeForSaga(kind, key, "start", Collections.singletonMap("input", Parts.value(input)), "input");
    }

    /** Gives the wait of a saga its result, which may be null. */
    public void signal(String kind, String key, String wait, Object value) {
        signal(kind, key, Signal.of(wait, value));
    }

    /** Sends a signal that can have an id, and can start its saga. */
    public void signal(String kind, String key, Signal signal) {
        writeForSaga(kind, key, "signal", signal.fields(), "value");
    }

    private void writeForSaga(String kind, String key, String verb, Map<String, ?> more, String field) {
        String at = "saga." + SagaCalls.word("a saga", kind);
        checkSize("the " + field, Json.leastBytes(more.get(field)), SagaValues.BYTES_MAX);
        var fields = new LinkedHashMap<String, Object>(more);
        fields.put("key", SagaCalls.key(key));
        write(at, Map.of(verb, fields));
    }

    private void write(String at, Map<String, ?> part) {
        checkText(part);
        byte[] json = Json.write(part);
        checkSize("the row for " + at, json.length, PART_BYTES_MAX);
        Row row = new Row(at, new String(json, UTF_8));
        try {
            if (notBefore == null) {
                writer.write(row);
            } else {
                writer.write(row, notBefore);
            }
        } catch (SQLException e) {
            throw new OutboxException("cannot insert into triumvir_outbox: " + Log.describe(e), e);
        }
    }

    private static void checkSize(String what, int bytes, int most) {
        if (bytes > most) {
            throw new IllegalArgumentException(
                    what + " has " + bytes + " bytes, and may have " + most + ": store it elsewhere, and pass its id");
        }
    }

    private static void checkText(Object value) {
        if (value instanceof Map<?, ?> map) {
            checkText(map.keySet());
            checkText(map.values());
        } else if (value instanceof Iterable<?> items) {
            items.forEach(Outbox::checkText);
        } else if (value instanceof String text && !UTF_8.newEncoder().canEncode(text)) {
            throw new IllegalArgumentException("a text has half of a surrogate pair, which UTF-8 cannot hold");
        }
    }
}
