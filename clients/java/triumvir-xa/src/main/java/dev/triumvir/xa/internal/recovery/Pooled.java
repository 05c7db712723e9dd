package dev.triumvir.xa.internal.recovery;

import dev.triumvir.xa.internal.link.Link;
import dev.triumvir.xa.internal.link.Site;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;

/** The application's open connections to one database. A pool would go on lending those to a former primary. */
public final class Pooled {
    private record Entry(Site site, long openedNanos, Runnable retire) {}

    private final Map<Link, Entry> open = new ConcurrentHashMap<>();

    Pooled() {}

    /** {@code retire} closes the connection as soon as it has no branch, and tells its pool. */
    public void add(Link link, Runnable retire) {
        open.put(link, new Entry(link.site(), System.nanoTime(), retire));
    }

    public void remove(Link link) {
        open.remove(link);
    }

    /** What retires the connections that the scan proves to be at a former primary. */
    List<Runnable> outdatedBy(Scan scan) {
        return open.values().stream()
                .filter(one -> isOutdated(one, scan))
                .map(Entry::retire)
                .toList();
    }

    /** A connection that is newer than recovery's knowledge may be the one that is right. */
    private static boolean isOutdated(Entry one, Scan scan) {
        boolean isSameServer = one.site().isSameServer(scan.site());
        return scan.site().isPrimary()
                ? !isSameServer && one.openedNanos() - scan.connectedNanos() < 0
                : isSameServer && one.site().isPrimary() && one.openedNanos() - scan.beganNanos() < 0;
    }

    public List<Runnable> all() {
        return open.values().stream().map(Entry::retire).toList();
    }
}
