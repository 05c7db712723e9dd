package dev.triumvir.junit;

import java.util.function.Consumer;
import java.util.function.Supplier;

/** Runs the processes of a fixture for a class, for a test, or from a start by hand. */
final class Lifetime<T> {
    private final Supplier<T> start;
    private final Consumer<T> stop;
    private T running;

    /** The class or test whose end stops the processes. Null if they were started by hand. */
    private String owner;

    Lifetime(Supplier<T> start, Consumer<T> stop) {
        this.start = start;
        this.stop = stop;
    }

    synchronized void enter(String scope) {
        if (running == null) {
            running = start.get();
            owner = scope;
        }
    }

    synchronized void leave(String scope) {
        if (scope.equals(owner)) {
            close();
        }
    }

    synchronized T running() {
        if (running == null) {
            throw new IllegalStateException("the cluster does not run: add @RegisterExtension, or call start()");
        }
        return running;
    }

    synchronized void close() {
        if (running != null) {
            stop.accept(running);
        }
        running = null;
        owner = null;
    }
}
