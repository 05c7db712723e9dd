package dev.triumvir.xa.internal.cluster;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.fasterxml.jackson.core.JsonFactory;
import com.fasterxml.jackson.core.JsonGenerator;
import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.core.JsonToken;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.math.BigDecimal;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;

/** A JSON object. A field that is missing, or has another type, reads as empty. */
public record Json(Map<?, ?> fields) {
    public static final Json EMPTY = new Json(Map.of());
    private static final JsonFactory FACTORY = JsonFactory.builder()
            .disable(JsonFactory.Feature.CANONICALIZE_FIELD_NAMES)
            .build();

    public boolean has(String name) {
        return fields.containsKey(name);
    }

    public boolean is(String name, Object value) {
        return value.equals(fields.get(name));
    }

    public String text(String name) {
        return fields.get(name) instanceof String text ? text : "";
    }

    public Optional<String> optionalText(String name) {
        return Optional.of(text(name)).filter(text -> !text.isEmpty());
    }

    public long number(String name) {
        return fields.get(name) instanceof Number number ? number.longValue() : 0;
    }

    public Optional<Long> positive(String name) {
        return Optional.of(number(name)).filter(number -> number > 0);
    }

    /** The constant for a word such as {@code too-late}. */
    public <E extends Enum<E>> Optional<E> constant(String name, E unknown) {
        return optionalText(name).map(word -> Arrays.stream(unknown.getDeclaringClass().getEnumConstants())
                .filter(constant -> constant.name().equalsIgnoreCase(word.replace('-', '_')))
                .findAny()
                .orElse(unknown));
    }

    public Json object(String name) {
        return fields.get(name) instanceof Map<?, ?> map ? new Json(map) : EMPTY;
    }

    public List<?> list(String name) {
        return fields.get(name) instanceof List<?> list ? list : List.of();
    }

    public List<Json> objects(String name) {
        return list(name).stream()
                .map(item -> item instanceof Map<?, ?> map ? new Json(map) : EMPTY)
                .toList();
    }

    /** Null if this is no JSON object. */
    public static Json parse(byte[] bytes) {
        try (JsonParser parser = FACTORY.createParser(bytes)) {
            return parser.nextToken() == JsonToken.START_OBJECT ? new Json((Map<?, ?>) read(parser)) : null;
        } catch (IOException e) {
            return null;
        }
    }

    /** Reads any value. */
    public static Object parseValue(String text) throws IOException {
        try (JsonParser parser = FACTORY.createParser(text)) {
            if (parser.nextToken() == null) {
                throw new IOException("an empty text is no JSON value");
            }
            return read(parser);
        }
    }

    /** The size of a value that was read, without the spaces and escapes that its writer may have added. */
    public static int leastBytes(Object value) {
        return switch (value) {
            case Map<?, ?> map -> leastBytes(map.keySet()) + leastBytes(map.values()) - 1;
            case Collection<?> items -> 1 + items.stream().mapToInt(item -> leastBytes(item) + 1).sum();
            case String text -> text.getBytes(UTF_8).length + 2;
            case BigDecimal decimal -> decimal.precision();
            case null, default -> String.valueOf(value).length();
        };
    }

    private static Object read(JsonParser parser) throws IOException {
        return switch (parser.currentToken()) {
            case START_OBJECT -> {
                var map = new LinkedHashMap<String, Object>();
                while (parser.nextToken() != JsonToken.END_OBJECT) {
                    String name = parser.currentName();
                    parser.nextToken();
                    map.put(name, read(parser));
                }
                yield map;
            }
            case START_ARRAY -> {
                var list = new ArrayList<Object>();
                while (parser.nextToken() != JsonToken.END_ARRAY) {
                    list.add(read(parser));
                }
                yield list;
            }
            case VALUE_STRING -> parser.getText();
            case VALUE_NUMBER_INT, VALUE_NUMBER_FLOAT -> parser.getNumberValueExact();
            case VALUE_TRUE, VALUE_FALSE -> parser.getBooleanValue();
            default -> null;
        };
    }

    /** Writes maps, collections, text, numbers, booleans and null. */
    public static byte[] write(Object value) {
        var bytes = new ByteArrayOutputStream(128);
        try (JsonGenerator out = FACTORY.createGenerator(bytes)) {
            write(value, out);
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
        return bytes.toByteArray();
    }

    private static void write(Object value, JsonGenerator out) throws IOException {
        switch (value) {
            case Map<?, ?> map -> {
                out.writeStartObject();
                for (var field : map.entrySet()) {
                    out.writeFieldName((String) field.getKey());
                    write(field.getValue(), out);
                }
                out.writeEndObject();
            }
            case Collection<?> items -> {
                out.writeStartArray();
                for (Object item : items) {
                    write(item, out);
                }
                out.writeEndArray();
            }
            case BigDecimal decimal -> out.writeNumber(decimal.toPlainString());
            case null, default -> out.writeObject(value);
        }
    }
}
