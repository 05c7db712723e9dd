package dev.triumvir.xa.internal.cluster;

import dev.triumvir.xa.internal.support.Log;
import java.lang.invoke.MethodType;
import java.lang.reflect.Array;
import java.lang.reflect.Constructor;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.ParameterizedType;
import java.lang.reflect.RecordComponent;
import java.lang.reflect.Type;
import java.lang.reflect.WildcardType;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.time.Duration;
import java.time.Period;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Base64;
import java.util.Collection;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.UUID;
import java.util.function.Function;
import java.util.stream.IntStream;

/** Converts between the application's types and the values of sagas, by the rules of {@code SagaJson}. */
public final class Conversions {
    private static final Map<Class<?>, Function<BigDecimal, Object>> NUMBERS = Map.of(
            Byte.class, BigDecimal::byteValueExact,
            Short.class, BigDecimal::shortValueExact,
            Integer.class, BigDecimal::intValueExact,
            Long.class, BigDecimal::longValueExact,
            Float.class, BigDecimal::floatValue,
            Double.class, BigDecimal::doubleValue,
            BigInteger.class, BigDecimal::toBigIntegerExact,
            BigDecimal.class, number -> number);

    private record Registered(Class<?> type, Function<Object, ?> encode, Function<Object, ?> decode) {}

    /** Each registration replaces the map, so that readers need no lock. */
    private static volatile Map<Class<?>, Registered> registered = Map.of();

    private Conversions() {}

    public static synchronized <T> void register(
            Class<T> type, Function<? super T, ?> encode, Function<Object, ?> decode) {
        var copy = new LinkedHashMap<>(registered);
        copy.put(type, new Registered(type, encode.compose(type::cast), Objects.requireNonNull(decode, "decode")));
        registered = copy;
    }

    /** Converts only the outermost level. It returns a value of a type that it does not know as it is. */
    static Object encode(Object value) {
        Registered closest = null;
        for (Registered one : registered.values()) {
            if (one.type().isInstance(value) && (closest == null || closest.type().isAssignableFrom(one.type()))) {
                closest = one;
            }
        }
        try {
            return encodeBuiltIn(closest == null ? value : closest.encode().apply(value));
        } catch (Exception e) {
            throw failure("cannot convert this " + value.getClass().getTypeName(), e);
        }
    }

    private static Object encodeBuiltIn(Object value) throws ReflectiveOperationException {
        if (value == null || value instanceof Map || value instanceof Collection || value instanceof CharSequence) {
            return value;
        } else if (value instanceof Record) {
            var fields = new LinkedHashMap<String, Object>();
            for (RecordComponent component : value.getClass().getRecordComponents()) {
                Method accessor = component.getAccessor();
                accessor.setAccessible(true);
                fields.put(component.getName(), accessor.invoke(value));
            }
            return fields;
        } else if (value instanceof Optional<?> optional) {
            return encode(optional.orElse(null));
        } else if (value instanceof byte[] bytes) {
            return Base64.getEncoder().encodeToString(bytes);
        } else if (value.getClass().isArray()) {
            return IntStream.range(0, Array.getLength(value)).mapToObj(i -> Array.get(value, i)).toList();
        }
        boolean isText = value instanceof Character || value instanceof Duration || value instanceof Period;
        return isText ? value.toString() : value;
    }

    public static Object decode(Object value, Type type) {
        return decode("the value", value, type);
    }

    private static Object decode(String what, Object value, Type type) {
        try {
            return convert(value, type);
        } catch (ReflectiveOperationException | RuntimeException e) {
            throw failure("cannot read " + what + " as " + type.getTypeName(), e);
        }
    }

    private static Object convert(Object value, Type type) throws ReflectiveOperationException {
        if (type instanceof WildcardType wildcard) {
            return convert(value, wildcard.getUpperBounds()[0]);
        }
        if (!((type instanceof ParameterizedType generic ? generic.getRawType() : type) instanceof Class<?> raw)) {
            throw new IllegalArgumentException("its class is not known: use SagaJson.register for the generic record");
        }
        Class<?> boxed = MethodType.methodType(raw).wrap().returnType();
        if (raw == Optional.class) {
            return Optional.ofNullable(convert(value, argument(type, 0)));
        } else if (value == null) {
            return raw.isPrimitive() ? checked(null, boxed) : null;
        } else if (registered.containsKey(boxed)) {
            return registered.get(boxed).decode().apply(value);
        } else if (value instanceof Number && NUMBERS.containsKey(boxed)) {
            return NUMBERS.get(boxed).apply(new BigDecimal(value.toString()));
        } else if (value instanceof String text) {
            return fromText(text, boxed);
        } else if (value instanceof List<?> items) {
            return fromList(items, raw, type);
        } else if (value instanceof Map<?, ?> fields) {
            return raw.isRecord() ? toRecord(fields, raw) : checked(toMap(fields, type), raw);
        }
        return checked(value, boxed);
    }

    private static Object fromText(String text, Class<?> type) throws ReflectiveOperationException {
        if (type.isEnum()) {
            return Arrays.stream(type.getEnumConstants())
                    .filter(constant -> ((Enum<?>) constant).name().equals(text))
                    .findAny()
                    .orElseThrow(() -> new IllegalArgumentException("it has no constant " + text));
        } else if (type == UUID.class) {
            return UUID.fromString(text);
        } else if (type == byte[].class) {
            return Base64.getDecoder().decode(text);
        } else if (type == Character.class && text.length() == 1) {
            return text.charAt(0);
        } else if (!type.isArray() && type.getPackageName().equals("java.time")) {
            return type.getMethod("parse", CharSequence.class).invoke(null, text);
        }
        return checked(text, type);
    }

    private static Object fromList(List<?> items, Class<?> raw, Type type) {
        if (raw.isArray()) {
            Object array = Array.newInstance(raw.getComponentType(), items.size());
            for (int i = 0; i < items.size(); i++) {
                Array.set(array, i, decode("an element", items.get(i), raw.getComponentType()));
            }
            return array;
        }
        Collection<Object> all = Set.class.isAssignableFrom(raw) ? new LinkedHashSet<>() : new ArrayList<>();
        items.forEach(item -> all.add(decode("an element", item, argument(type, 0))));
        return checked(all, raw);
    }

    private static Map<?, ?> toMap(Map<?, ?> fields, Type type) {
        var map = new LinkedHashMap<Object, Object>();
        fields.forEach((key, value) ->
                map.put(decode("a key", key, argument(type, 0)), decode("'" + key + "'", value, argument(type, 1))));
        return map;
    }

    private static Object toRecord(Map<?, ?> fields, Class<?> type) throws ReflectiveOperationException {
        RecordComponent[] components = type.getRecordComponents();
        Constructor<?> canonical = type.getDeclaredConstructor(
                Arrays.stream(components).map(RecordComponent::getType).toArray(Class<?>[]::new));
        canonical.setAccessible(true);
        return canonical.newInstance(Arrays.stream(components)
                .map(one -> decode("'" + one.getName() + "'", fields.get(one.getName()), one.getGenericType()))
                .toArray());
    }

    private static Type argument(Type type, int index) {
        return type instanceof ParameterizedType generic && index < generic.getActualTypeArguments().length
                ? generic.getActualTypeArguments()[index]
                : Object.class;
    }

    private static Object checked(Object value, Class<?> type) {
        if (!type.isInstance(value)) {
            throw new IllegalArgumentException(
                    value == null ? "it is null or missing" : "its class is " + value.getClass().getSimpleName());
        }
        return value;
    }

    private static IllegalArgumentException failure(String what, Exception error) {
        Throwable cause = error instanceof InvocationTargetException ? error.getCause() : error;
        return new IllegalArgumentException(what + ": " + Log.describe(cause), cause);
    }
}
