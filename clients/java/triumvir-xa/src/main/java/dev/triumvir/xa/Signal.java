package dev.triumvir.xa;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.triumvir.xa.internal.cluster.Parts;
import dev.triumvir.xa.internal.cluster.SagaCalls;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.Map;

/**
 * A signal with options, for {@link Saga#signal(String, Signal)} and {@link Outbox#signal(String, String, Signal)}. It
 * is immutable: each option returns a copy.
 *
 * <pre>{@code
 * cart.signal("7", Signal.of("add", item).withId(event.id()).orStart(null).inTransaction());
 * }</pre>
 */
public final class Signal {
    private static final int ID_BYTES_MAX = 200;

    private final Map<String, Object> fields;
    private final boolean isTransactional;

    private Signal(Map<String, Object> fields, boolean isTransactional) {
        this.fields = fields;
        this.isTransactional = isTransactional;
    }

    /** The name is that of a plain wait, or one that a wait lists. The value is copied, and may be null. */
    public static Signal of(String name, Object value) {
        return new Signal(Map.of("name", SagaCalls.word("a wait", name)), false).with("value", Parts.value(value));
    }

    /** The saga ignores the signal if it has had this id among its last 256. An id has 1 to 200 bytes. */
    public Signal withId(String id) {
        if (id == null
                || id.isEmpty()
                || id.getBytes(UTF_8).length > ID_BYTES_MAX
                || !UTF_8.newEncoder().canEncode(id)) {
            throw new IllegalArgumentException("the id of a signal has 1 to " + ID_BYTES_MAX + " bytes of UTF-8");
        }
        return with("id", id);
    }

    /** First starts the saga with this input, unless it exists, whatever its input is. */
    public Signal orStart(Object input) {
        return with("start", Collections.singletonMap("input", SagaValues.copy("the input", input)));
    }

    /** The signal arrives if and only if the thread's transaction commits. A row of the outbox does that anyway. */
    public Signal inTransaction() {
        return new Signal(fields, true);
    }

    boolean isTransactional() {
        return isTransactional;
    }

    /** A copy of what a request and a row of the outbox have in common. */
    Map<String, Object> fields() {
        return new LinkedHashMap<>(fields);
    }

    private Signal with(String field, Object value) {
        Map<String, Object> copy = fields();
        copy.put(field, value);
        return new Signal(copy, isTransactional);
    }
}
