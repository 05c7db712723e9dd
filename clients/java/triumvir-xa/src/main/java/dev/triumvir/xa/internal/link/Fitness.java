package dev.triumvir.xa.internal.link;

import dev.triumvir.xa.internal.support.Log;
import java.sql.SQLException;
import java.util.Optional;

/** Whether the server of a resource can be trusted with prepared branches, by the latest {@link Link#inspect}. */
public final class Fitness {
    private final String resource;
    private volatile Optional<String> problem = Optional.empty();
    private volatile boolean isNeeded;

    public Fitness(String resource) {
        this.resource = resource;
    }

    public void inspect(Link link) throws SQLException {
        Optional<String> found = link.inspect();
        if (found.isPresent() && !found.equals(problem)) {
            Log.warn("transactions that need two phases at " + resource + " will roll back, because " + found.get());
        }
        problem = found;
    }

    /** Why a branch must not be prepared there. */
    public Optional<String> refuse() {
        isNeeded = true;
        return problem;
    }

    /** The problem for health checks. An application that commits only in one phase has none. */
    public Optional<String> error() {
        return isNeeded ? problem : Optional.empty();
    }
}
