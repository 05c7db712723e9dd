package dev.triumvir.spring.internal.replacement;

import java.lang.reflect.Field;

/** Sets {@code static final} fields, which reflection refuses. Code that the JVM has compiled keeps the old value. */
final class Constants {
    private Constants() {}

    /** Throws if the JVM does not allow it. */
    static void set(Field field, Object value) throws ReflectiveOperationException {
        Class<?> type = Class.forName("sun.misc.Unsafe");
        Field instance = type.getDeclaredField("theUnsafe");
        instance.setAccessible(true);
        Object unsafe = instance.get(null);
        Object base = type.getMethod("staticFieldBase", Field.class).invoke(unsafe, field);
        Object offset = type.getMethod("staticFieldOffset", Field.class).invoke(unsafe, field);
        type.getMethod("putObjectVolatile", Object.class, long.class, Object.class)
                .invoke(unsafe, base, offset, field.getType().cast(value));
    }
}
