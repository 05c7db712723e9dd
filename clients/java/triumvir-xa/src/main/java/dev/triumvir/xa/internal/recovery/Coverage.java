package dev.triumvir.xa.internal.recovery;

import dev.triumvir.xa.internal.cluster.Ids;
import dev.triumvir.xa.internal.link.ServerInfo.Progress;
import dev.triumvir.xa.internal.link.Site;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;

/**
 * Says for which commits a scan speaks: those whose branches its server would list if they were still prepared. These
 * are the commits of its own place, and those of a former primary that it has provably replicated.
 */
final class Coverage {
    private static final int TRAILS_MAX = 8;

    /**
     * The last look at a server.
     *
     * @param owed commits that it owed, and so had prepared, before it was at that position
     * @param untilMillis when recovery has lost sight of it
     */
    private record Trail(Progress progress, Set<String> owed, long untilMillis) {
        boolean includes(String id) {
            return owed.contains(id) || (progress.isSynchronous() && Ids.millis(id) <= untilMillis);
        }
    }

    private final Places places;
    private final Map<String, Trail> trails = new LinkedHashMap<>();
    /** Null before the first. */
    private Scan last;

    Coverage(Places places) {
        this.places = places;
    }

    /** The names for which a scan may speak. */
    Set<String> names() {
        Set<String> names = new LinkedHashSet<>(trails.keySet());
        if (last != null) {
            names.add(places.of(last.site()));
            names.add(places.ofLocation(last.site().location()));
            last.parent().ifPresent(parent -> names.add(places.of(parent.site())));
        }
        return names;
    }

    /** The positions of former primaries that owe something. The next scan must compare itself with them. */
    List<String> positions(Map<String, Set<String>> owed) {
        return trails.entrySet().stream()
                .filter(trail -> !owed.getOrDefault(trail.getKey(), Set.of()).isEmpty())
                .map(trail -> trail.getValue().progress().position())
                .toList();
    }

    /** {@code owed} was asked before the scan began. */
    void scanned(Scan scan, Map<String, Set<String>> owed, long nowMillis) {
        String name = places.of(scan.site());
        lostSight(nowMillis);
        last = scan;
        Trail before = trails.remove(name);
        Set<String> known = owed.getOrDefault(name, before == null ? Set.of() : before.owed());
        scan.progress().ifPresent(progress -> trails.put(name, new Trail(progress, known, Long.MAX_VALUE)));
        if (trails.size() > TRAILS_MAX) {
            trails.remove(trails.keySet().iterator().next());
        }
    }

    void lostSight(long nowMillis) {
        trails.replaceAll(
                (name, trail) -> new Trail(trail.progress(), trail.owed(), Math.min(nowMillis, trail.untilMillis())));
    }

    /** Whether the last scan speaks for this commit. */
    boolean covers(String name, String id) {
        Site site = last.site();
        if (name.equals(places.of(site))) {
            return site.role() != Site.Role.STANDBY;
        }
        return site.isPrimary() && (name.equals(places.ofLocation(site.location())) || isInherited(name, id));
    }

    private boolean isInherited(String name, String id) {
        Trail trail = trails.get(name);
        if (trail != null) {
            return last.replicated().contains(trail.progress().position()) && trail.includes(id);
        }
        return last.parent()
                .filter(parent -> name.equals(places.of(parent.site())) && Ids.millis(id) <= parent.untilMillis())
                .isPresent();
    }
}
