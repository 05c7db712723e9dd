package dev.triumvir.servers;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.triumvir.junit.LocalCluster;
import java.io.IOException;
import java.net.URI;
import java.util.List;
import java.util.regex.MatchResult;
import java.util.regex.Pattern;

/** Reads what an application has left in a cluster. */
public final class Records {
    private static final Pattern OWES = Pattern.compile("\"owed\":\\s*[1-9]");

    private Records() {}

    /** Returns the leader's list of outside resources, as JSON. */
    public static String outside(LocalCluster cluster) throws IOException {
        String leader = cluster.addresses().get(cluster.allReplicas().indexOf(cluster.leader()));
        try (var body = URI.create("http://" + leader + "/v1/outside").toURL().openStream()) {
            return new String(body.readAllBytes(), UTF_8);
        }
    }

    /** Returns whether the cluster keeps no commit for an outside resource. */
    public static boolean isNothingOwed(LocalCluster cluster) throws IOException {
        return !OWES.matcher(outside(cluster)).find();
    }

    /** Returns the keys at the participant {@code keys} that begin with the prefix, without it. */
    public static List<String> keys(LocalCluster cluster, String prefix) {
        String all = cluster.run("--timeout", "2m", "kv", "scan", "--at", "keys", "--prefix", prefix);
        return Pattern.compile("(?<=" + prefix + ")\\S+")
                .matcher(all)
                .results()
                .map(MatchResult::group)
                .toList();
    }
}
