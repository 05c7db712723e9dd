package dev.triumvir.xa;

import dev.triumvir.xa.internal.cluster.Json;
import java.time.Duration;
import java.time.Instant;
import java.time.ZoneId;
import java.util.Optional;

/** A schedule as the cluster has stored it, from {@link Saga#schedules}. */
public final class Schedule {
    /** What happens to a time while an earlier saga of the schedule is open. */
    public enum Overlap {
        /** Its saga starts all the same. */
        ALLOW,
        /** The time is left out. */
        SKIP,
        /** Its saga starts when the earlier one has ended. */
        WAIT,
        /** A policy of a later version of the cluster. It cannot be declared. */
        UNKNOWN
    }

    private final Json schedule;

    Schedule(Json schedule) {
        this.schedule = schedule;
    }

    /** {@code KIND/NAME}, as the command line shows it. */
    public String name() {
        return schedule.text("name");
    }

    /** Its cron expression. */
    public String cron() {
        return schedule.text("cron");
    }

    /** The time zone of that expression. */
    public ZoneId zone() {
        return ZoneId.of(schedule.optionalText("zone").orElse("UTC"));
    }

    /** The input of its sagas. */
    public Object input() {
        return schedule.fields().get("input");
    }

    /** When it starts its next saga, if it ever does. */
    public Optional<Instant> next() {
        return schedule.positive("next_millis").map(Instant::ofEpochMilli);
    }

    /** Its policy for overlap. */
    public Overlap overlap() {
        return schedule.constant("overlap", Overlap.UNKNOWN).orElse(Overlap.ALLOW);
    }

    /** How late a saga may start, if there is a limit. */
    public Optional<Duration> catchUp() {
        return schedule.positive("catch_up_millis").map(Duration::ofMillis);
    }

    /** Whether it is {@linkplain Saga#pauseSchedule paused}. */
    public boolean isPaused() {
        return schedule.is("paused", true);
    }

    /** The name of the saga that it has started last, unless it allows overlap. */
    public Optional<String> last() {
        return schedule.optionalText("last");
    }

    /** When it last left out a time. */
    public Optional<Instant> leftOut() {
        return schedule.positive("left_out_millis").map(Instant::ofEpochMilli);
    }

    @Override
    public String toString() {
        return name() + " at " + cron();
    }
}
