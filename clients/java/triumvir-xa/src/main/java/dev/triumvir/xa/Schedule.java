package dev.triumvir.xa;

import dev.triumvir.xa.internal.cluster.Json;
import java.time.Instant;
import java.time.ZoneId;
import java.util.Optional;

/** A schedule as the cluster has stored it, from {@link Saga#schedules}. */
public final class Schedule {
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
        return Optional.of(schedule.number("next_millis")).filter(millis -> millis > 0).map(Instant::ofEpochMilli);
    }

    @Override
    public String toString() {
        return name() + " at " + cron();
    }
}
