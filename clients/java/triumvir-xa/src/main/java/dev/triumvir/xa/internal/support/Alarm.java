package dev.triumvir.xa.internal.support;

import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;

/** Frees a thread that hangs in a driver. */
public final class Alarm {
    private Alarm() {}

    /** Runs the task after the delay, in a thread of its own. Cancel the result when the driver has returned. */
    public static Future<?> after(Duration delay, Runnable task) {
        var alarm = new CompletableFuture<Void>();
        var _ = alarm.completeOnTimeout(null, delay.toNanos(), TimeUnit.NANOSECONDS)
                .thenRunAsync(task, work -> Worker.spawn("alarm", work));
        return alarm;
    }
}
