package dev.triumvir.xa;

import dev.triumvir.xa.internal.cluster.Conversions;
import java.util.function.Function;

/**
 * Converts between your types and the JSON values of sagas: inputs, results, signals and progress.
 *
 * <p>Such a value can have all that {@link Triumvir#add} takes, and records, arrays, {@code Optional}, {@code Character},
 * {@code Duration} and {@code Period}. A record becomes an object with all its components, whatever their annotations
 * say. A {@code byte[]} becomes text in Base64. Any other class is refused unless it is {@linkplain #register registered}.
 */
public final class SagaJson {
    private SagaJson() {}

    /**
     * Sets the conversion of a type for the whole application, in place of any earlier or built-in one. Call it before
     * the workers start.
     *
     * @param encode returns a value that needs no registration, although its elements may. It also gets the subtypes
     *     that have no conversion of their own
     * @param decode gets that value as a map, a list, text, a number or a boolean
     */
    public static <T> void register(Class<T> type, Function<? super T, ?> encode, Function<Object, ? extends T> decode) {
        Conversions.register(type, encode, decode);
    }

    /**
     * Gives a value from the cluster its type back. A record ignores the fields that it lacks. Its components that the
     * value lacks are null or an empty {@code Optional}, and must not be primitive.
     *
     * @throws IllegalArgumentException if the value does not fit the type
     */
    @SuppressWarnings("unchecked") // The class of a primitive cannot cast its own boxed values.
    public static <T> T read(Object value, Class<T> type) {
        return (T) Conversions.decode(value, type);
    }
}
