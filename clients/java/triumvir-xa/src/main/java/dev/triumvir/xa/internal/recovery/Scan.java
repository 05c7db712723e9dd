package dev.triumvir.xa.internal.recovery;

import dev.triumvir.xa.internal.cluster.Ids;
import dev.triumvir.xa.internal.link.BranchId;
import dev.triumvir.xa.internal.link.Link;
import dev.triumvir.xa.internal.link.ServerInfo;
import dev.triumvir.xa.internal.link.ServerInfo.Parent;
import dev.triumvir.xa.internal.link.ServerInfo.Progress;
import dev.triumvir.xa.internal.link.Site;
import java.sql.SQLException;
import java.util.Arrays;
import java.util.Collection;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import javax.transaction.xa.XAException;
import javax.transaction.xa.XAResource;
import javax.transaction.xa.Xid;

/**
 * What one connection has seen at one server.
 *
 * @param connectedNanos when that connection began to open
 * @param replicated the positions of other servers that this one had reached before it listed its branches
 * @param branches those of Triumvir, each with the Xid that the driver has listed: some accept no other
 */
record Scan(
        long connectedNanos,
        long beganNanos,
        Site site,
        String address,
        Optional<String> identity,
        Optional<Parent> parent,
        Optional<Progress> progress,
        Set<String> replicated,
        Map<BranchId, Xid> branches) {
    /** A driver that lists everything at each call may always have something new. */
    private static final int REPETITIONS_MAX = 10;
    /** A cluster that still runs has usually finished its branch at this age. */
    private static final long STRANDED_MILLIS = 10_000;

    /** The error about a branch that another cluster has left at this resource, or null. */
    String stranded(String resource, Ids ids) {
        String own = ids.clusterId();
        return branches.keySet().stream()
                .filter(branch -> !own.equals(Ids.NO_CLUSTER) && !branch.cluster().equals(own))
                .filter(branch -> !branch.hasNoCluster() && branch.resource().equals(resource))
                .map(BranchId::transaction)
                .filter(id -> Ids.millis(ids.next()) - Ids.millis(id) > STRANDED_MILLIS)
                .min(String::compareTo)
                .map(id -> id + " is prepared for another cluster, and keeps its locks. It may be committed elsewhere."
                        + " If the replicas have lost their data, restore the cluster")
                .orElse(null);
    }

    static Scan of(Link link, long connectedNanos, Collection<String> positions) throws SQLException, XAException {
        long began = System.nanoTime();
        ServerInfo server = link.server();
        Site site = server.site();
        Set<String> replicated = new HashSet<>();
        for (String position : positions) {
            if (server.hasReplicated(position)) {
                replicated.add(position);
            }
        }
        var scan = new Scan(
                connectedNanos,
                began,
                site,
                server.address(),
                site.isPrimary() ? server.identity() : Optional.empty(),
                site.isPrimary() ? server.parent() : Optional.empty(),
                server.progress(),
                replicated,
                list(link.driver()));
        // Drivers and proxies can move a connection to another server, and a standby can be promoted.
        if (!server.site().isSameServer(site)) {
            throw new SQLException("the server has changed during the scan");
        }
        return scan;
    }

    /** XA lets a driver answer in pieces. Most answer at once, and some repeat their answer. */
    private static Map<BranchId, Xid> list(XAResource driver) throws XAException {
        Map<String, Xid> all = new LinkedHashMap<>();
        add(driver.recover(XAResource.TMSTARTRSCAN), all);
        for (int repetitions = 0; repetitions < REPETITIONS_MAX; ) {
            Xid[] piece = driver.recover(XAResource.TMNOFLAGS);
            int added = add(piece, all);
            if (added == 0) {
                break;
            }
            repetitions += added < piece.length ? 1 : 0;
        }
        add(driver.recover(XAResource.TMENDRSCAN), all);
        Map<BranchId, Xid> ours = new LinkedHashMap<>();
        all.values().forEach(xid -> BranchId.of(xid).ifPresent(branch -> ours.put(branch, xid)));
        return ours;
    }

    /** Returns how many are new. Not all Xids have {@code equals}. */
    private static int add(Xid[] piece, Map<String, Xid> all) {
        int before = all.size();
        for (Xid xid : piece == null ? new Xid[0] : piece) {
            if (xid != null) {
                String global = Arrays.toString(xid.getGlobalTransactionId());
                all.putIfAbsent(xid.getFormatId() + global + Arrays.toString(xid.getBranchQualifier()), xid);
            }
        }
        return all.size() - before;
    }
}
