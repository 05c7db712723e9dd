package dev.triumvir.xa.internal.recovery;

import dev.triumvir.xa.Outcome;
import dev.triumvir.xa.internal.cluster.Cluster;
import dev.triumvir.xa.internal.cluster.Ids;
import dev.triumvir.xa.internal.cluster.Json;
import dev.triumvir.xa.internal.link.BranchId;
import dev.triumvir.xa.internal.link.Failures;
import dev.triumvir.xa.internal.link.Link;
import dev.triumvir.xa.internal.support.Log;
import dev.triumvir.xa.internal.support.Settings;
import dev.triumvir.xa.internal.support.Worker;
import java.io.IOException;
import java.sql.SQLException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.stream.Collectors;
import javax.transaction.xa.XAException;
import javax.transaction.xa.XAResource;
import javax.transaction.xa.Xid;

/** Finishes the prepared branches that any instance has left at one resource. It has its own thread and connection. */
final class Recovery {
    private static final int STUCK_REPORTED_MAX = 100;
    /** MariaDB hands over a branch a moment after its connection has left the process list. */
    private static final long EVICTED_MILLIS = 50;

    /** A transaction at a {@code NAME@PLACE}. */
    private record Key(String resource, String id) {}

    /** A prepared branch. Some drivers accept only the Xid that they have listed. */
    private record Listed(BranchId branch, Xid xid) {}

    /** A call to the cluster. */
    private interface Call<T> {
        T run() throws IOException;
    }

    private final Instance instance;
    private final Settings settings;
    private final Cluster cluster;
    private final Resource resource;
    private final Callable<Link> connect;

    private Link link;
    private boolean isStandby;
    /** The cluster whose branches this round looks at. */
    private String clusterId;

    private Map<Key, List<Listed>> prepared = Map.of();
    /** When each of them was seen first, by {@link #clock}. */
    private final Map<Key, Long> since = new HashMap<>();

    private final Map<Key, List<Map<String, String>>> stuck = new LinkedHashMap<>();
    private final Set<Key> failedBefore = new HashSet<>();
    private Set<String> owedBefore = Set.of();
    private long owedDue;
    private long nanosInCalls;
    private String error;

    Recovery(Instance instance, Resource resource, Callable<Link> connect) {
        this.instance = instance;
        this.resource = resource;
        this.connect = connect;
        settings = instance.settings();
        cluster = instance.cluster();
        owedDue = System.nanoTime() + settings.owedInterval().toNanos();
    }

    /** Scans once, and returns the pause until the next round. */
    Duration round() {
        String errorBefore = error;
        error = null;
        clusterId = instance.ids().clusterId();
        try {
            // What was owed before a scan began, and is not in it, is committed. The other order would prove nothing.
            Set<String> owed = askForOwed();
            boolean isComplete = scan();
            if (owed != null && isComplete && !isStandby) {
                confirmAbsent(owed);
            }
            if (isComplete) {
                finishDue();
            }
        } catch (IOException e) {
            clusterFailed(e);
        }
        publish();
        try {
            report();
        } catch (IOException e) {
            clusterFailed(e);
            publish();
        }
        if (!Objects.equals(error, errorBefore)) {
            if (error == null) {
                Log.info("the recovery of " + resource.name() + " works again");
            } else {
                Log.warn("the recovery of " + resource.name() + " has failed, and is retried: " + error);
            }
        }
        return pause();
    }

    void disconnect() {
        if (link != null) {
            link.destroy();
            link = null;
        }
    }

    /** Null if it is not time for that, or the cluster does not answer: the scan takes place anyway. */
    private Set<String> askForOwed() {
        String name = resource.outsideName();
        if (name == null
                || System.nanoTime() - owedDue < 0
                || instance.ids().trouble().isPresent()) {
            return null;
        }
        try {
            Set<String> owed = new HashSet<>(timed(() -> cluster.owed(name)));
            owedDue = System.nanoTime() + settings.owedInterval().toNanos();
            return owed;
        } catch (IOException e) {
            clusterFailed(e);
            return null;
        }
    }

    /** Lists the branches of this cluster and name, at any place. Returns whether it could. */
    private boolean scan() {
        Map<Key, List<Listed>> found = new LinkedHashMap<>();
        try {
            if (link == null) {
                link = connect.call();
                Log.quietly(
                        () -> link.setNetworkTimeout(settings.commitTimeout().multipliedBy(2)));
                resource.locate(link);
                isStandby = true;
            }
            // Before the list: a standby can be promoted between the two, but a primary must restart to become one.
            isStandby = isStandby && link.isStandby();
            for (BranchId branch = resource.nextUnprepared(); branch != null; branch = resource.nextUnprepared()) {
                Xid xid = branch;
                Log.quietly(() -> link.driver().rollback(xid));
            }
            Xid[] all = link.driver().recover(XAResource.TMSTARTRSCAN | XAResource.TMENDRSCAN);
            for (Xid xid : all == null ? new Xid[0] : all) {
                BranchId.of(xid).filter(this::isOurs).ifPresent(branch -> found.computeIfAbsent(
                                new Key(branch.resource(), branch.transaction()), key -> new ArrayList<>())
                        .add(new Listed(branch, xid)));
            }
        } catch (Exception e) {
            error = "cannot list the prepared branches: " + Log.describe(e);
            prepared = Map.of();
            disconnect();
            return false;
        }
        prepared = found;
        since.keySet().retainAll(found.keySet());
        stuck.keySet().retainAll(found.keySet());
        failedBefore.retainAll(found.keySet());
        found.keySet().forEach(key -> since.putIfAbsent(key, clock()));
        resource.scanned();
        return true;
    }

    private boolean isOurs(BranchId branch) {
        return branch.cluster().equals(clusterId) && branch.resource().startsWith(resource.name() + "@");
    }

    /**
     * Confirms for instances that have died before they could. Living ones get until the next time to do it themselves.
     */
    private void confirmAbsent(Set<String> owed) throws IOException {
        String name = resource.outsideName();
        List<String> absent = owed.stream()
                .filter(id -> owedBefore.contains(id) && !prepared.containsKey(new Key(name, id)))
                .toList();
        owedBefore = owed;
        if (!absent.isEmpty() && isSameCluster()) {
            confirm(name, absent, true, null);
        }
    }

    private void finishDue() throws IOException {
        Map<Key, String> verdicts = resolveDue();
        // The owner may have prepared more branches, or finished some, between the scan and the decision.
        if (verdicts.isEmpty() || !isSameCluster() || !scan()) {
            return;
        }
        verdicts.keySet().retainAll(prepared.keySet());
        verdicts.forEach((key, verdict) -> {
            if (verdict.equals("lost") || verdict.equals("confirmed")) {
                markStuck(key, verdict);
            }
        });
        verdicts.values().retainAll(Set.of("commit", "rollback"));
        verdicts.keySet().removeIf(key -> !evictOwners(key));
        if (verdicts.keySet().stream()
                .anyMatch(key -> !prepared.get(key).get(0).branch().connection().isEmpty())) {
            Worker.sleep(EVICTED_MILLIS);
        }
        Map<String, List<String>> committed = new HashMap<>();
        for (var verdict : verdicts.entrySet()) {
            Key key = verdict.getKey();
            Outcome outcome = verdict.getValue().equals("commit") ? Outcome.COMMITTED : Outcome.ROLLED_BACK;
            if (finish(key, outcome) && outcome == Outcome.COMMITTED) {
                committed
                        .computeIfAbsent(key.resource(), name -> new ArrayList<>())
                        .add(key.id());
            }
        }
        for (var ids : committed.entrySet()) {
            confirm(ids.getKey(), ids.getValue(), false, null);
        }
    }

    /**
     * Asks about the transactions whose owners have had their time. The others of more than 1,000 wait for the next
     * round.
     */
    private Map<Key, String> resolveDue() throws IOException {
        Map<String, List<String>> due = prepared.keySet().stream()
                .filter(key -> untilDue(key) <= 0 && !instance.committing().contains(key.id()))
                .sorted(Comparator.comparing(stuck::containsKey))
                .limit(Cluster.IDS_MAX)
                .collect(Collectors.groupingBy(Key::resource, Collectors.mapping(Key::id, Collectors.toList())));
        Map<Key, String> verdicts = new LinkedHashMap<>();
        for (var ids : due.entrySet()) {
            Json answer = timed(() -> cluster.resolve(ids.getKey(), ids.getValue()));
            for (String id : ids.getValue()) {
                verdicts.put(new Key(ids.getKey(), id), answer.text(id));
            }
        }
        return verdicts;
    }

    /** A new cluster at the same addresses knows nothing of the old one's commits. */
    private boolean isSameCluster() throws IOException {
        return timed(instance.ids()::read).equals(clusterId);
    }

    private boolean evictOwners(Key key) {
        try {
            for (Listed one : prepared.get(key)) {
                link.evict(one.branch().connection());
            }
            return true;
        } catch (SQLException e) {
            branchFailed(key, e);
            return false;
        }
    }

    /** Returns whether all branches have ended as decided. No error proves anything: the next scan tells. */
    private boolean finish(Key key, Outcome outcome) throws IOException {
        boolean commits = outcome == Outcome.COMMITTED;
        boolean hasFailed = false;
        List<Xid> against = new ArrayList<>();
        String how = null;
        for (Listed one : prepared.get(key)) {
            try {
                if (commits) {
                    link.driver().commit(one.xid(), false);
                } else {
                    link.driver().rollback(one.xid());
                }
            } catch (XAException | RuntimeException e) {
                String heuristic = heuristic(e);
                if (heuristic == null) {
                    branchFailed(key, e);
                    hasFailed = true;
                    continue;
                }
                if (!Failures.hasCode(e, commits ? XAException.XA_HEURCOM : XAException.XA_HEURRB)) {
                    against.add(one.xid());
                    how = heuristic;
                    continue;
                }
                Log.quietly(() -> link.driver().forget(one.xid()));
            }
            Log.info("recovery has " + (commits ? "committed " : "rolled back ") + key.id() + " at " + key.resource());
            settings.tell(listener -> listener.recovered(resource.name(), outcome));
        }
        if (hasFailed) {
            return false;
        }
        if (how != null) {
            // The branch is the only evidence, until the cluster has recorded it.
            confirm(key.resource(), List.of(key.id()), false, how);
            Log.error(key.id() + " is " + (commits ? "committed" : "aborted") + ", but " + key.resource() + " reports: "
                    + how);
            settings.tell(listener -> listener.heuristic(resource.name(), key.id()));
            against.forEach(xid -> Log.quietly(() -> link.driver().forget(xid)));
        }
        prepared.remove(key);
        return how == null;
    }

    /**
     * Null if the error is no heuristic outcome. XA_RB* is none: MariaDB answers so for a branch that has only read.
     */
    private static String heuristic(Exception error) {
        return switch (error instanceof XAException xa ? xa.errorCode : 0) {
            case XAException.XA_HEURCOM -> "heuristic commit";
            case XAException.XA_HEURRB -> "heuristic rollback";
            case XAException.XA_HEURMIX -> "heuristic outcome, partly committed";
            case XAException.XA_HEURHAZ -> "heuristic outcome, perhaps committed";
            default -> null;
        };
    }

    /** Another instance may have been faster. So only a failure that repeats counts, and only at the own place. */
    private void branchFailed(Key key, Exception cause) {
        if (!failedBefore.add(key) && key.resource().equals(resource.outsideName())) {
            error = "cannot finish " + key.id() + ": " + Log.describe(cause);
        }
    }

    private void markStuck(Key key, String verdict) {
        List<Map<String, String>> statements = prepared.get(key).stream()
                .map(one -> Map.of(
                        "id", key.id(),
                        "commit", link.statement("COMMIT", one.branch()),
                        "rollback", link.statement("ROLLBACK", one.branch())))
                .toList();
        if (stuck.put(key, statements) == null) {
            Log.error(key.id() + " at " + key.resource() + " needs an operator, because "
                    + (verdict.equals("lost")
                            ? "the cluster has lost its outcome"
                            : "it is confirmed, but still prepared")
                    + ": " + statements);
        }
    }

    private void confirm(String name, List<String> ids, boolean absent, String otherwise) throws IOException {
        timed(() -> {
            cluster.confirm(name, ids, absent, otherwise);
            return null;
        });
    }

    private void publish() {
        int count = prepared.values().stream().mapToInt(List::size).sum();
        resource.roundEnded(
                error, count, stuck.keySet().stream().map(Key::id).distinct().toList());
    }

    private void report() throws IOException {
        String name = resource.outsideName();
        if (name == null || clusterId.equals(Ids.NO_CLUSTER)) {
            return;
        }
        List<Map<String, String>> statements = stuck.values().stream()
                .flatMap(List::stream)
                .limit(STUCK_REPORTED_MAX)
                .toList();
        timed(() -> {
            cluster.report(name, error, statements);
            return null;
        });
    }

    /** A silence is the cluster's error, not the resource's. After it, owners get their whole time again. */
    private void clusterFailed(IOException cause) {
        if (cluster.silence().isPresent()) {
            since.clear();
        } else {
            error = Log.describe(cause);
        }
    }

    /** Nanoseconds, without the waits for the cluster: owners wait for it, too. */
    private long clock() {
        return System.nanoTime() - nanosInCalls;
    }

    private <T> T timed(Call<T> call) throws IOException {
        long start = System.nanoTime();
        try {
            return call.run();
        } finally {
            nanosInCalls += System.nanoTime() - start;
        }
    }

    private long untilDue(Key key) {
        return since.getOrDefault(key, clock())
                - clock()
                + settings.recoveryDelay().toNanos();
    }

    private Duration pause() {
        long nanos = prepared.keySet().stream()
                .mapToLong(this::untilDue)
                .filter(left -> left > 0)
                .reduce(settings.scanInterval().toNanos(), Math::min);
        return Duration.ofNanos(nanos);
    }
}
