package dev.triumvir.xa;

import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicInteger;

/**
 * Sends confirmations in batches. One that is lost does no harm: recovery finds the commit owed, and its branches
 * absent.
 */
final class Confirmations {
    private static final Duration INTERVAL = Duration.ofMillis(200);

    private final Cluster cluster;
    private final Worker worker = new Worker("confirmations", this::send, this::send);
    private final AtomicInteger count = new AtomicInteger();
    private Map<String, List<String>> waiting = new HashMap<>();

    Confirmations(Cluster cluster) {
        this.cluster = cluster;
    }

    Worker worker() {
        return worker;
    }

    int count() {
        return count.get();
    }

    synchronized void add(String resource, String id) {
        waiting.computeIfAbsent(resource, name -> new ArrayList<>()).add(id);
        count.incrementAndGet();
    }

    private synchronized Map<String, List<String>> take() {
        Map<String, List<String>> taken = waiting;
        waiting = new HashMap<>();
        return taken;
    }

    private Duration send() {
        take().forEach((resource, ids) -> {
            try {
                cluster.confirm(resource, ids, false, null);
            } catch (IOException e) {
                if (cluster.silence().isPresent()) {
                    ids.forEach(id -> add(resource, id));
                } else {
                    Log.warn("cannot confirm commits at " + resource + ": " + e.getMessage());
                }
            } finally {
                count.addAndGet(-ids.size());
            }
        });
        return INTERVAL;
    }
}
