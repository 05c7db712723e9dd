package dev.triumvir.xa.internal.jdbc;

import java.time.Duration;

/** A server that has said that it has no synchronous standby is believed for a second. */
final class Absence {
    private static final Duration BELIEVED = Duration.ofSeconds(1);

    private volatile long until = System.nanoTime();

    void note(boolean isAbsent) {
        until = System.nanoTime() + (isAbsent ? BELIEVED.toNanos() : 0);
    }

    boolean isFresh() {
        return System.nanoTime() - until < 0;
    }
}
