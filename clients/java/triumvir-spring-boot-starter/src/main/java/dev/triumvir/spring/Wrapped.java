package dev.triumvir.spring;

import java.util.Collections;
import java.util.Set;

/** The objects of drivers that the starter has wrapped. They may be beans, too. */
final class Wrapped {
    private final Set<Object> drivers = Collections.synchronizedSet(Holdings.identitySet());

    void add(Object driver) {
        drivers.add(driver);
    }

    boolean contains(Object driver) {
        return drivers.contains(driver);
    }
}
