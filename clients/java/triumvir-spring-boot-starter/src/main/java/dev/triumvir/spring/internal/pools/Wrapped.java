package dev.triumvir.spring.internal.pools;

import java.util.Collections;
import java.util.IdentityHashMap;
import java.util.Set;

/** The objects of drivers that the starter has wrapped. They may be beans, too. */
public final class Wrapped {
    private final Set<Object> drivers =
            Collections.synchronizedSet(Collections.newSetFromMap(new IdentityHashMap<>()));

    public void add(Object driver) {
        drivers.add(driver);
    }

    public boolean contains(Object driver) {
        return drivers.contains(driver);
    }
}
