package dev.triumvir.xa;

import dev.triumvir.xa.internal.cluster.Parts;
import java.time.Duration;
import java.time.ZoneId;
import java.time.ZoneOffset;
import java.util.LinkedHashMap;
import java.util.Locale;
import java.util.Map;

/**
 * The options of {@link Saga#schedule(String, String, ScheduleOptions)}. It is immutable: each option returns a copy.
 *
 * <pre>{@code
 * payout.schedule("nightly", "0 3 * * *", ScheduleOptions.in(ZoneId.of("Europe/Berlin"))
 *         .withOverlap(Schedule.Overlap.SKIP)
 *         .withCatchUp(Duration.ofHours(1)));
 * }</pre>
 */
public final class ScheduleOptions {
    private final Map<String, Object> fields;

    private ScheduleOptions(Map<String, Object> fields) {
        this.fields = fields;
    }

    /** Begins with the time zone of the cron expression: a region such as {@code Europe/Berlin}, or UTC. */
    public static ScheduleOptions in(ZoneId zone) {
        String name = zone.normalized().equals(ZoneOffset.UTC) ? "UTC" : zone.getId();
        return new ScheduleOptions(Map.of("zone", name)).with("input", null);
    }

    /** Copies a value, which is the input of each saga. Default: null. */
    public ScheduleOptions withInput(Object input) {
        return with("input", Parts.value(input));
    }

    /** Without this option, a schedule keeps its policy, and a new one allows overlap. */
    public ScheduleOptions withOverlap(Schedule.Overlap overlap) {
        return with("overlap", overlap.name().toLowerCase(Locale.ROOT));
    }

    /**
     * Leaves out a time whose saga would start later than this, which is a second at least. Without this option there
     * is no limit, but a schedule keeps its limit if {@link #withOverlap} is missing, too.
     */
    public ScheduleOptions withCatchUp(Duration limit) {
        return with("catch_up_millis", limit.toMillis());
    }

    /** A copy of the request's fields. */
    Map<String, Object> fields() {
        return new LinkedHashMap<>(fields);
    }

    private ScheduleOptions with(String field, Object value) {
        Map<String, Object> copy = fields();
        copy.put(field, value);
        return new ScheduleOptions(copy);
    }
}
