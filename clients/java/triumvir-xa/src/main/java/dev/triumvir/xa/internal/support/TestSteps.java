package dev.triumvir.xa.internal.support;

import java.util.List;

/**
 * Lets a {@code TestServer} in this JVM wait for the synchronizations of steps, which run when the cluster has their
 * commit. Neither artifact depends on the other, so the counts are system properties. Other servers have none.
 */
public final class TestSteps {
    private final String prefix;

    public TestSteps(List<String> replicas) {
        prefix = "dev.triumvir.junit.steps." + String.join(",", replicas) + "/";
    }

    /** Counts a step that is about to commit. Run the result when its transactor has returned. */
    public Runnable beginCommit(String kind) {
        count("begun/", kind);
        return () -> count("ended/", kind);
    }

    private void count(String event, String kind) {
        if (Boolean.getBoolean(prefix)) {
            System.getProperties()
                    .merge(prefix + event + kind, "1", (count, one) -> Long.toString(Long.parseLong((String) count) + 1));
        }
    }
}
