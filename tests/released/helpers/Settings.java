import java.nio.file.Path;
import java.time.Duration;
import java.util.List;

/** Addresses for the examples, from the environment. */
final class Settings {
    /** The cluster. By default, that of `triumvir dev`. */
    static Triumvir triumvir() throws Exception {
        String replicas = variable("REPLICAS", "127.0.0.1:7501,127.0.0.1:7502,127.0.0.1:7503");
        String credentials = System.getenv("CREDENTIALS");
        Path folder = credentials == null ? null : Path.of(credentials);
        return new Triumvir(List.of(replicas.split(",")), folder, Duration.ofMinutes(1));
    }

    /** No database sees a deadlock that spans two of them. Only the lock timeout ends it. */
    static String url(String database) {
        String server = variable("PGHOST", "localhost") + ":" + variable("PGPORT", "5432");
        String user = variable("PGUSER", System.getProperty("user.name"));
        return "jdbc:postgresql://%s/%s?user=%s&options=-c%%20lock_timeout=5s"
                .formatted(server, database, user);
    }

    private static String variable(String name, String otherwise) {
        return System.getenv().getOrDefault(name, otherwise);
    }
}
