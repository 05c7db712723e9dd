package dev.triumvir.crash;

import java.util.ArrayList;
import java.util.List;

/**
 * A point in a commit.
 *
 * @param prepared how many branches are prepared there
 * @param decided whether the cluster has committed the transaction
 */
record Step(String name, int prepared, boolean decided) {
    /** Returns every step of a transaction with so many branches. */
    static List<Step> all(int branches) {
        var steps = new ArrayList<>(List.of(new Step("worked", 0, false), new Step("ended", 0, false)));
        for (int count = 1; count <= branches; count++) {
            steps.add(new Step("prepared-" + count, count, false));
        }
        steps.add(new Step("decided", branches, true));
        for (int count = 1; count <= branches; count++) {
            steps.add(new Step("committed-" + count, branches - count, true));
        }
        return steps;
    }
}
