package dev.triumvir.xa;

import java.time.Instant;
import java.util.List;
import java.util.Optional;

/**
 * A snapshot for health checks.
 *
 * @param clusterError why the cluster does not answer; empty if it does
 * @param unconfirmed how many confirmations wait to be sent to the cluster
 * @param resources the wrapped data sources and connection factories
 */
public record Status(Optional<String> clusterError, int unconfirmed, List<Resource> resources) {
    /** Copies the list. */
    public Status {
        resources = List.copyOf(resources);
    }

    /** Whether the cluster answers, and the last scan of each resource has succeeded. */
    public boolean isHealthy() {
        return clusterError.isEmpty()
                && resources.stream().allMatch(resource -> resource.error().isEmpty());
    }

    /**
     * What recovery knows about one resource.
     *
     * @param name the name under which it was wrapped
     * @param outsideName its name in the cluster, {@code NAME@PLACE}; empty until it was reached
     * @param lastScan when the last complete scan ended
     * @param error why the last scan has failed, or that there was none yet
     * @param prepared how many prepared branches of this name the last scan has left
     * @param stuck the ids of the transactions whose branches need an operator
     */
    public record Resource(
            String name,
            Optional<String> outsideName,
            Optional<Instant> lastScan,
            Optional<String> error,
            int prepared,
            List<String> stuck) {
        /** Copies the list. */
        public Resource {
            stuck = List.copyOf(stuck);
        }
    }
}
