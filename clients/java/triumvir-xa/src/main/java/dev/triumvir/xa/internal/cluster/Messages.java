package dev.triumvir.xa.internal.cluster;

import java.util.Base64;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/** The messages of a part. */
public final class Messages {
    private static final int COUNT_MAX = 1000;
    private static final long PARTITION_MAX = 0xffff_ffffL;
    private static final List<String> FIELDS = List.of("to", "data", "base64", "tombstone", "key", "partition", "headers");
    private static final Pattern HEX = Pattern.compile("\\p{XDigit}*");

    private Messages() {}

    public static Map<String, Object> of(String to, Object data, Map<String, String> headers) {
        var message = new LinkedHashMap<String, Object>();
        message.put("to", Objects.requireNonNull(to, "to"));
        if (data instanceof byte[] bytes) {
            message.put("base64", Base64.getEncoder().encodeToString(bytes));
        } else {
            message.put("data", Objects.requireNonNull(data, "data"));
        }
        if (!headers.isEmpty()) {
            message.put("headers", headers);
        }
        return message;
    }

    /** Refuses what no broker takes, and adds the trace context unless it is null. The values are JSON already. */
    public static List<?> checked(List<?> messages, String traceparent) {
        require(!messages.isEmpty() && messages.size() <= COUNT_MAX, "a row has 1 to " + COUNT_MAX + " messages");
        return messages.stream().map(one -> traced(check(one), traceparent)).toList();
    }

    private static Json check(Object value) {
        Json message = value instanceof Map<?, ?> map ? new Json(map) : Json.EMPTY;
        Map<?, ?> fields = message.fields();
        require(FIELDS.containsAll(fields.keySet()), "a message has no other fields than " + FIELDS);
        require(!message.text("to").isEmpty(), "a message needs a text as 'to'");
        require(
                Stream.of("data", "base64", "tombstone").filter(fields::containsKey).count() == 1,
                "a message has one of 'data', 'base64' and 'tombstone'");
        require(
                !message.has("tombstone") || (message.is("tombstone", true) && fields.get("key") != null),
                "a tombstone is true, and needs a 'key'");
        require(!message.has("base64") || isBase64(fields.get("base64")), "'base64' is not valid");
        require(
                fields.get("partition") == null || isPartition(fields.get("partition")),
                "'partition' is a whole number, 0 or more");
        require(!message.has("headers") || fields.get("headers") instanceof Map, "'headers' is a map");
        require(
                (fields.get("key") == null || isTextOrHex(fields.get("key")))
                        && message.object("headers").fields().values().stream().allMatch(Messages::isTextOrHex),
                "'key' and the values in 'headers' are text");
        return message;
    }

    private static Map<?, ?> traced(Json message, String traceparent) {
        if (traceparent == null) {
            return message.fields();
        }
        var headers = new LinkedHashMap<Object, Object>(message.object("headers").fields());
        headers.putIfAbsent("traceparent", traceparent);
        var fields = new LinkedHashMap<Object, Object>(message.fields());
        fields.put("headers", headers);
        return fields;
    }

    private static boolean isBase64(Object value) {
        try {
            return value instanceof String text
                    && Base64.getEncoder().encodeToString(Base64.getDecoder().decode(text)).equals(text);
        } catch (IllegalArgumentException e) {
            return false;
        }
    }

    private static boolean isPartition(Object value) {
        return value instanceof Number number
                && number.toString().matches("\\d{1,10}")
                && number.longValue() <= PARTITION_MAX;
    }

    private static boolean isTextOrHex(Object value) {
        return value instanceof String
                || (value instanceof Map<?, ?> map
                        && map.size() == 1
                        && map.get("hex") instanceof String digits
                        && digits.length() % 2 == 0
                        && HEX.matcher(digits).matches());
    }

    private static void require(boolean holds, String rule) {
        if (!holds) {
            throw new IllegalArgumentException(rule);
        }
    }
}
