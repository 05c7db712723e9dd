package dev.triumvir.xa.internal.link;

import dev.triumvir.xa.internal.support.Log;
import java.sql.SQLException;
import java.util.Optional;

/** Whether the server of a resource can be trusted with prepared branches, by the latest {@link Link#inspect}. */
public final class Fitness {
    private final String resource;
    private volatile Optional<String> problem = Optional.empty();
    private volatile Optional<String> caution = Optional.empty();
    private volatile boolean isNeeded;
    private volatile Optional<String> gap = Optional.empty();

    public Fitness(String resource) {
        this.resource = resource;
    }

    public void inspect(Link link) throws SQLException {
        Optional<String> found = link.inspect();
        if (found.isPresent() && !found.equals(problem)) {
            Log.warn("transactions that need two phases at " + resource + " will roll back, because " + found.get());
        }
        problem = found;
        Optional<String> risk = link.caution();
        if (risk.isPresent() && !risk.equals(caution)) {
            Log.warn(resource + " " + risk.get());
        }
        caution = risk;
    }

    /** Why a branch must not be prepared there. */
    public Optional<String> refuse() {
        isNeeded = true;
        return problem;
    }

    /** A protection was needed, and could not be installed. Health checks show that until the application restarts. */
    public void unprotected(String reason) {
        if (gap.isEmpty()) {
            Log.error(resource + " is unhealthy: " + reason);
            gap = Optional.of(reason);
        }
    }

    /** For health checks. The server's problem is none for an application that commits only in one phase. */
    public Optional<String> error() {
        return isNeeded && problem.isPresent() ? problem : gap;
    }
}
