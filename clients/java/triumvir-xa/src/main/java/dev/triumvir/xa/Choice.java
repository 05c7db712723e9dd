package dev.triumvir.xa;

import dev.triumvir.xa.AttemptFailure.BadResult;
import dev.triumvir.xa.internal.cluster.Json;
import dev.triumvir.xa.internal.cluster.SagaCalls;
import dev.triumvir.xa.internal.saga.Run;
import java.time.Duration;
import java.time.Instant;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;

/** What a step says about the rest of its saga: the next step, its time, and the children to start. */
final class Choice {
    private static final int CHILDREN_MAX = 1000;
    private static final int INPUTS_BYTES_MAX = 1 << 20;

    private final Run run;
    private final List<String> steps;
    /** The work of a call does not roll back after a wrong choice. */
    private final boolean isCall;

    private final Map<String, Object> children = new LinkedHashMap<>();
    private Map<String, Object> next = Map.of();
    private Map<String, Object> timer = Map.of();
    private int inputsBytes;
    /** If the application's code catches it, the saga must still not take another path than was meant. */
    private RuntimeException mistake;

    Choice(Run run, List<String> steps, boolean isCall) {
        this.run = run;
        this.isCall = isCall;
        this.steps = steps;
    }

    void goTo(String step) {
        choose("goTo", () -> {
            if (step == null || !steps.contains(step)) {
                throw new IllegalArgumentException(
                        "the saga has no step '" + step + "'. Its steps are " + String.join(", ", steps));
            }
            next = Map.of("goto", step);
        });
    }

    void end() {
        choose("end", () -> next = Map.of("end", true));
    }

    void wakeAfter(Duration delay) {
        choose("wakeAfter", () -> timer = Map.of("after_millis", SagaValues.delayMillis(delay)));
    }

    void wakeAt(Instant time, Instant now) {
        choose("wakeAt", () -> {
            if (time == null || time.isAfter(now.plus(SagaValues.TIME_MAX))) {
                throw new IllegalArgumentException(time + " is not a time within the next 100 years");
            }
            timer = Map.of("at_millis", time.isBefore(Instant.EPOCH) ? 0 : time.toEpochMilli());
        });
    }

    void startChild(String kind, String key, Object input) {
        choose("startChild", () -> {
            String name = SagaCalls.word("a saga", kind) + "/" + SagaCalls.key(key);
            Object copy = SagaValues.copy("the input", input);
            inputsBytes += Json.write(copy).length;
            if (children.containsKey(name)) {
                throw new IllegalArgumentException("two children are named " + name);
            } else if (children.size() == CHILDREN_MAX) {
                throw new IllegalArgumentException("a step starts " + CHILDREN_MAX + " children at most");
            } else if (inputsBytes > INPUTS_BYTES_MAX) {
                throw new IllegalArgumentException("the inputs of a step's children have 1 MiB at most");
            }
            var child = new LinkedHashMap<String, Object>();
            child.put("name", name);
            child.put("input", copy);
            children.put(name, child);
        });
    }

    /** The fields for the object {@code step} of the commit. There are none if nothing was chosen. */
    synchronized Map<String, Object> fields() {
        if (mistake != null) {
            throw mistake;
        }
        if (next.containsKey("end") && !timer.isEmpty()) {
            throw new BadResult("a step that ends its saga cannot set a timer, because no step follows", isCall);
        }
        var fields = new LinkedHashMap<String, Object>(next);
        fields.putAll(timer);
        if (!children.isEmpty()) {
            fields.put("children", List.copyOf(children.values()));
        }
        return fields;
    }

    private synchronized void choose(String method, Runnable change) {
        try {
            if (run.claimed.is("undo", true)) {
                throw new IllegalStateException("a compensation cannot call " + method);
            }
            change.run();
        } catch (IllegalArgumentException e) {
            throw remember(new BadResult(method + ": " + e.getMessage(), isCall));
        } catch (IllegalStateException e) {
            throw remember(e);
        }
    }

    private RuntimeException remember(RuntimeException error) {
        if (mistake == null) {
            mistake = error;
        }
        return error;
    }
}
