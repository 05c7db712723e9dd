package dev.triumvir.xa.internal.recovery;

import dev.triumvir.xa.internal.cluster.Cluster;
import dev.triumvir.xa.internal.cluster.Confirmations;
import dev.triumvir.xa.internal.cluster.Ids;
import dev.triumvir.xa.internal.support.Settings;
import java.util.Set;

/**
 * What recovery needs from its instance of the application.
 *
 * @param committing the ids of the transactions that a thread is committing
 */
public record Instance(
        Settings settings, Cluster cluster, Ids ids, Confirmations confirmations, Set<String> committing) {}
