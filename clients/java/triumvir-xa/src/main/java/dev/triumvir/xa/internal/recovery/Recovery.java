package dev.triumvir.xa.internal.recovery;

import dev.triumvir.xa.Outcome;
import dev.triumvir.xa.internal.cluster.Cluster;
import dev.triumvir.xa.internal.cluster.Ids;
import dev.triumvir.xa.internal.cluster.Json;
import dev.triumvir.xa.internal.link.BranchId;
import dev.triumvir.xa.internal.link.Failures;
import dev.triumvir.xa.internal.link.Site;
import dev.triumvir.xa.internal.support.Log;
import dev.triumvir.xa.internal.support.Settings;
import dev.triumvir.xa.internal.support.Worker;
import java.io.IOException;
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
import javax.transaction.xa.XAException;
import javax.transaction.xa.Xid;

/** Finishes the prepared branches that any instance has left at one resource. It has its own thread and connection. */
final class Recovery {
    private static final int STUCK_REPORTED_MAX = 100;
    private static final Set<String> NEED_OPERATOR = Set.of("lost", "confirmed");
    /** MariaDB hands over a branch a moment after its connection has left the process list. */
    private static final long EVICTED_MILLIS = 50;
    /** Only the leader keeps an introduction, so a new one has none. */
    private static final Duration INTRODUCTION_INTERVAL = Duration.ofSeconds(3);

    private static final Duration SETTLING_INTERVAL = Duration.ofMillis(100);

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
    private final Line line;
    private final Coverage coverage;

    /** The last one that has succeeded, or null. */
    private Scan scan;

    private boolean hasSeenPrimary;
    /** The cluster whose branches this round looks at. */
    private String clusterId;

    private Map<Key, List<Listed>> prepared = Map.of();
    /** When each of them was seen first, by {@link #clock}. */
    private final Map<Key, Long> since = new HashMap<>();

    private final Map<Key, List<Map<String, String>>> stuck = new LinkedHashMap<>();
    private final Set<Key> failedBefore = new HashSet<>();
    /** What the removal of the resource waits for. Null until its first scan. */
    private Set<Key> unsettled;

    private Map<String, Set<String>> owedBefore = Map.of();
    private boolean isStandbyBehind;
    private long owedDue;
    private List<?> introduced = List.of();
    private long introductionDue;
    private long nanosInCalls;
    private String error;

    Recovery(Instance instance, Resource resource, Places places, Line line) {
        this.instance = instance;
        this.resource = resource;
        this.line = line;
        coverage = new Coverage(places);
        settings = instance.settings();
        cluster = instance.cluster();
        owedDue = System.nanoTime() + settings.owedInterval().toNanos();
    }

    /** Scans once, and returns the pause until the next round. */
    Duration round() {
        String errorBefore = error;
        error = null;
        clusterId = instance.ids().clusterId();
        boolean isSettling = resource.isSettling();
        boolean wasPrimary = scan != null && scan.site().isPrimary();
        try {
            // What was owed before a scan began, and is not in it, is committed. The other order would prove nothing.
            Map<String, Set<String>> owed = askForOwed(isSettling);
            boolean isComplete = scan(owed);
            if (isComplete && !owed.isEmpty()) {
                confirmAbsent(owed, isSettling);
            }
            if (isComplete && scan.site().isPrimary()) {
                finishDue();
            } else if (isComplete) {
                leaveReplica(wasPrimary);
            }
            if (isSettling && isComplete && !owed.isEmpty()) {
                settle();
            }
            error = error == null && isComplete ? scan.stranded(resource.outsideName(), instance.ids()) : error;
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
        return isSettling ? SETTLING_INTERVAL : pause();
    }

    void close() {
        if (resource.isRemoved()) {
            retire(resource.pooled().all());
        }
        line.close();
    }

    /** Empty if it is not time for that, or the cluster does not answer: the scan takes place anyway. */
    private Map<String, Set<String>> askForOwed(boolean isUrgent) {
        if ((!isUrgent && System.nanoTime() - owedDue < 0)
                || instance.ids().trouble().isPresent()) {
            return Map.of();
        }
        try {
            Map<String, Set<String>> owed = new HashMap<>();
            for (String name : coverage.names()) {
                owed.put(name, new HashSet<>(timed(() -> cluster.owed(name))));
            }
            owedDue = System.nanoTime() + settings.owedInterval().toNanos();
            return Map.copyOf(owed);
        } catch (IOException e) {
            clusterFailed(e);
            return Map.of();
        }
    }

    /** Lists the branches of this cluster and name, at any place. Returns whether it could. */
    private boolean scan(Map<String, Set<String>> owed) {
        Set<String> leftovers = resource.leftovers.snapshot();
        try {
            if (resource.takeHasMoved()) {
                line.renew();
            }
            line.open();
            for (BranchId branch = resource.nextUnprepared(); branch != null; branch = resource.nextUnprepared()) {
                Xid xid = branch;
                Log.quietly(() -> line.run(link -> link.driver().rollback(xid)));
            }
            line.run(resource.fitness::inspect);
            scan = line.scan(coverage.positions(owed));
        } catch (Exception e) {
            error = "cannot list the prepared branches: " + Log.describe(e);
            prepared = Map.of();
            coverage.lostSight(clusterMillis());
            line.disconnect();
            return false;
        }
        coverage.scanned(scan, owed, clusterMillis());
        hasSeenPrimary |= scan.site().isPrimary();
        retire(resource.pooled().outdatedBy(scan));
        Map<Key, List<Listed>> found = new LinkedHashMap<>();
        scan.branches().keySet().stream().filter(this::isOurs).forEach(branch -> found.computeIfAbsent(
                        new Key(branch.resource(), branch.transaction()), key -> new ArrayList<>())
                .add(new Listed(branch, scan.branches().get(branch))));
        prepared = found;
        if (scan.site().role() != Site.Role.STANDBY) {
            resource.leftovers.scanned(leftovers, found.keySet().stream().map(Key::id));
        }
        since.keySet().retainAll(found.keySet());
        stuck.keySet().retainAll(found.keySet());
        failedBefore.retainAll(found.keySet());
        found.keySet().forEach(key -> since.putIfAbsent(key, clock()));
        resource.scanned(scan.site());
        return true;
    }

    private long clusterMillis() {
        return Ids.millis(instance.ids().next());
    }

    private void retire(List<Runnable> connections) {
        if (!connections.isEmpty()) {
            line.inBackground(() -> connections.forEach(one -> Log.quietly(one::run)));
        }
    }

    /** A branch that is finished at a replica stays prepared at the primary. A data source may also be meant for reads. */
    private void leaveReplica(boolean wasPrimary) {
        String own = resource.outsideName();
        if (hasSeenPrimary
                || prepared.keySet().stream().anyMatch(key -> key.resource().equals(own) && untilDue(key) <= 0)) {
            error = scan.address() + " is a standby or read-only: its URL must lead to the primary";
        }
        if (wasPrimary) {
            // A last look tells which commits its successor must have.
            owedDue = System.nanoTime();
            resource.worker().wake();
        } else {
            line.renew();
        }
    }

    /** Other instances may go on preparing. So only the branches count that were there at the first look. */
    private void settle() {
        if (error != null || isStandbyBehind) {
            return;
        }
        if (unsettled == null) {
            unsettled = new HashSet<>(prepared.keySet());
        }
        // One that its owner has finished may be owed. The next round clears that.
        if (unsettled.isEmpty()) {
            resource.settled();
        }
        unsettled.retainAll(prepared.keySet());
    }

    private boolean isOurs(BranchId branch) {
        return (branch.cluster().equals(clusterId) || branch.hasNoCluster())
                && branch.resource().startsWith(resource.name() + "@");
    }

    /**
     * Confirms for instances that have died before they could. Living ones get until the next time to do it themselves.
     */
    private void confirmAbsent(Map<String, Set<String>> owed, boolean isUrgent) throws IOException {
        Map<String, Set<String>> late = isUrgent ? owed : owedBefore;
        owedBefore = owed;
        isStandbyBehind = false;
        for (String name : owed.keySet()) {
            List<String> absent = owed.get(name).stream()
                    .filter(late.getOrDefault(name, Set.of())::contains)
                    .filter(id -> !prepared.containsKey(new Key(name, id)) && coverage.covers(name, id))
                    .toList();
            // A commit shows before the standby has it. After a failover, its branch would be prepared again.
            isStandbyBehind = isStandbyBehind || (!absent.isEmpty() && !awaitStandby());
            if (!absent.isEmpty() && !isStandbyBehind && isSameCluster()) {
                confirm(name, absent, true, null);
            }
        }
    }

    private boolean awaitStandby() {
        try {
            return line.awaitStandby();
        } catch (Exception e) {
            error = "cannot tell whether the standby has the commits: " + Log.describe(e);
            return false;
        }
    }

    private void finishDue() throws IOException {
        Map<Key, String> verdicts = resolveDue();
        // The owner may have prepared more branches, or finished some, between the scan and the decision.
        if (verdicts.isEmpty() || !isSameCluster() || !scan(Map.of()) || !scan.site().isPrimary()) {
            return;
        }
        verdicts.keySet().retainAll(prepared.keySet());
        List<Key> undecided = verdicts.keySet().stream()
                .filter(key -> NEED_OPERATOR.contains(verdicts.get(key)))
                .toList();
        undecided.forEach(key -> markStuck(key, verdicts.get(key)));
        // The next scan tells which of them an operator has ended.
        undecided.stream()
                .flatMap(key -> prepared.get(key).stream())
                .forEach(one -> Log.quietly(() -> line.run(link -> link.forgetIfEnded(one.xid()))));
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
            // This server may be a copy. The cluster then remembers the commit for the branch at its origin.
            confirm(ids.getKey(), ids.getValue(), !ids.getKey().equals(resource.outsideName()), null);
        }
    }

    /**
     * Asks about the transactions whose owners have had their time. The others of more than 1,000 wait for the next
     * round.
     */
    private Map<Key, String> resolveDue() throws IOException {
        Map<Key, String> verdicts = new LinkedHashMap<>();
        Map<String, List<String>> due = new HashMap<>();
        prepared.keySet().stream()
                .filter(key -> untilDue(key) <= 0 && !instance.committing().contains(key.id()))
                .sorted(Comparator.comparing(stuck::containsKey))
                .limit(Cluster.IDS_MAX)
                .forEachOrdered(key -> {
                    if (prepared.get(key).get(0).branch().hasNoCluster()) {
                        verdicts.put(key, "commit");
                    } else {
                        due.computeIfAbsent(key.resource(), name -> new ArrayList<>()).add(key.id());
                    }
                });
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

    /** A branch of another place has come by replication, and the number of its connection means nothing here. */
    private boolean evictOwners(Key key) {
        try {
            for (Listed one : prepared.get(key)) {
                line.run(link -> {
                    if (key.resource().equals(resource.outsideName(link.site()))) {
                        link.evict(one.branch().connection());
                    }
                });
            }
            return true;
        } catch (Exception e) {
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
                    line.run(link -> link.commit(one.xid(), Line.STANDBY_PATIENCE));
                } else {
                    line.run(link -> link.driver().rollback(one.xid()));
                }
            } catch (Exception e) {
                String heuristic = Failures.heuristic(e);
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
                forget(one.xid());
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
            against.forEach(this::forget);
        }
        prepared.remove(key);
        return how == null;
    }

    private void forget(Xid xid) {
        Log.quietly(() -> line.run(link -> link.driver().forget(xid)));
    }

    /** Another instance may have been faster. So only a failure that repeats counts, and only at own places. */
    private void branchFailed(Key key, Exception cause) {
        if (!failedBefore.add(key) && coverage.names().contains(key.resource())) {
            error = "cannot finish " + key.id() + ": " + Log.describe(cause);
        }
    }

    private void markStuck(Key key, String verdict) {
        List<Map<String, String>> statements = prepared.get(key).stream()
                .map(one -> Map.of(
                        "id", key.id(),
                        "commit", line.link().statement("COMMIT", one.branch()),
                        "rollback", line.link().statement("ROLLBACK", one.branch())))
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
            introduce(name);
            return null;
        });
    }

    private void introduce(String name) {
        if (scan == null) {
            return;
        }
        List<?> news = List.of(name, scan.identity());
        if (!news.equals(introduced) || System.nanoTime() - introductionDue >= 0) {
            introduced = news;
            introductionDue = System.nanoTime() + INTRODUCTION_INTERVAL.toNanos();
            cluster.introduce(name, Log.clean(scan.address()), scan.identity());
        }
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
        if (resource.leftovers.isUrgent(key.id())) {
            return 0;
        }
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
