package dev.triumvir.xa.internal.cluster;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.triumvir.xa.internal.support.Log;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.time.ZonedDateTime;
import java.time.format.DateTimeFormatter;
import java.time.temporal.Temporal;
import java.util.ArrayList;
import java.util.Collection;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.UUID;
import java.util.regex.Pattern;

/** The work of a transaction at adapters. A value arrives exactly, or is refused. */
public final class Parts {
    private static final Pattern NAME = Pattern.compile("[a-z0-9-]{1,40}");
    private static final Set<String> APPENDED = Set.of("publish", "sql", "operations");
    private static final Set<Class<?>> PLAIN =
            Set.of(String.class, Boolean.class, Byte.class, Short.class, Integer.class, Long.class, BigInteger.class);
    private static final int DEPTH_MAX = 100;
    private static final int SAGA_DEPTH_MAX = 32;
    private static final int SCALE_MAX = 9999;

    private final Map<String, Map<String, Object>> byParticipant = new LinkedHashMap<>();

    /** Checks a part, and copies it, so that the application's later changes do not reach it. */
    public static Map<String, Object> checked(String participant, Map<String, ?> part) {
        if (participant == null || !NAME.matcher(participant).matches()) {
            throw new IllegalArgumentException(Log.clean("'" + participant + "'")
                    + " is not the name of a participant, which has 1 to 40 lowercase letters, digits and hyphens");
        }
        if (part.isEmpty() || part.containsKey("at")) {
            throw new IllegalArgumentException("the part for " + participant + " must have fields, and no field 'at'");
        }
        return copy(part);
    }

    /** The same for the input, a result or a signal of a saga, which can have more types. */
    public static Object value(Object value) {
        Object copy = copyValue(value, 0, true);
        checkForSaga(copy, 0);
        return copy;
    }

    /** Copies a document whose values are checked already. */
    public static Map<String, Object> copy(Map<?, ?> map) {
        return copy(map, 0, false);
    }

    /** Adds the result of {@link #checked}. */
    public void add(String participant, Map<String, Object> part) {
        Map<String, Object> before = byParticipant.getOrDefault(participant, Map.of("at", participant));
        var after = new LinkedHashMap<>(before);
        part.forEach((field, value) -> {
            if (!before.containsKey(field)) {
                after.put(field, value);
            } else if (APPENDED.contains(field)
                    && before.get(field) instanceof List<?> first
                    && value instanceof List<?> second) {
                var both = new ArrayList<Object>(first);
                both.addAll(second);
                after.put(field, both);
            } else {
                throw new IllegalStateException(
                        "the part for " + participant + " has the field '" + field + "' already");
            }
        });
        byParticipant.put(participant, after);
    }

    public Collection<Map<String, Object>> all() {
        return byParticipant.values();
    }

    private static void checkForSaga(Object copy, int depth) {
        if (depth > SAGA_DEPTH_MAX) {
            throw new IllegalArgumentException("a value is nested more than " + SAGA_DEPTH_MAX + " levels deep");
        } else if (copy instanceof String text && !UTF_8.newEncoder().canEncode(text)) {
            throw new IllegalArgumentException("a text has half of a surrogate pair");
        } else if (copy instanceof Map<?, ?> map) {
            checkForSaga(map.keySet(), depth);
            checkForSaga(map.values(), depth);
        } else if (copy instanceof Collection<?> items) {
            items.forEach(item -> checkForSaga(item, depth + 1));
        }
    }

    private static Map<String, Object> copy(Map<?, ?> map, int depth, boolean isOfSaga) {
        var copy = new LinkedHashMap<String, Object>();
        map.forEach((key, value) -> {
            if (!(copyValue(key, depth + 1, isOfSaga) instanceof String name)) {
                throw new IllegalArgumentException("the keys of a map must be text");
            }
            if (copy.containsKey(name)) {
                throw new IllegalArgumentException("two keys of a map have the same text");
            }
            copy.put(name, copyValue(value, depth + 1, isOfSaga));
        });
        return copy;
    }

    private static Object copyValue(Object given, int depth, boolean isOfSaga) {
        Object value = isOfSaga ? Conversions.encode(given) : given;
        if (depth > DEPTH_MAX) {
            throw new IllegalArgumentException("a value is nested too deeply, or contains itself");
        } else if (value == null
                || PLAIN.contains(value.getClass())
                || (value instanceof BigDecimal decimal && Math.abs((long) decimal.scale()) <= SCALE_MAX)
                || (value instanceof Double number && Double.isFinite(number))
                || (value instanceof Float single && Float.isFinite(single))) {
            return value;
        } else if (value instanceof Map<?, ?> map) {
            return copy(map, depth, isOfSaga);
        } else if (value instanceof Collection<?> items) {
            return items.stream().map(item -> copyValue(item, depth + 1, isOfSaga)).toList();
        } else if (value instanceof ZonedDateTime time) {
            // Its own text ends with the name of the zone, which is not ISO 8601.
            return DateTimeFormatter.ISO_OFFSET_DATE_TIME.format(time);
        } else if (value instanceof CharSequence || value instanceof UUID || value instanceof Temporal) {
            return value.toString();
        } else if (value instanceof Enum<?> constant) {
            return constant.name();
        }
        throw new IllegalArgumentException("JSON cannot hold this "
                + value.getClass().getTypeName() + " exactly: convert it to text, a finite number, a Map or a List"
                + (isOfSaga ? ", or use a record or SagaJson.register" : ""));
    }
}
