package dev.triumvir.spring.internal.guard;

import java.util.List;
import java.util.function.Predicate;

/** Guards the sources without XA that beans hold at the start. One that remains without a guard stops the start. */
public interface HeldSources {
    /** Returns what remains without a guard. */
    List<Object> install(Object bean, List<Object> outsiders);

    /** Guards a source for one template, and leaves it as it is for its other holders. */
    boolean installFor(Object template, Object source, Predicate<Object> isBorder);
}
