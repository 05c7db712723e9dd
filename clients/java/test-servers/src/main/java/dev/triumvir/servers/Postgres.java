package dev.triumvir.servers;

import dev.triumvir.junit.internal.Child;
import java.io.IOException;
import java.nio.file.Files;
import java.sql.SQLException;
import java.util.List;
import java.util.stream.Stream;
import javax.sql.XADataSource;
import org.postgresql.xa.PGXADataSource;

/** PostgreSQL. Every role logs in without a password. TRIUMVIR_TEST_POSTGRES may name the directory of its programs. */
public final class Postgres extends Database {
    /** A killed server keeps its writes without fsync. */
    private static final List<String> SETTINGS =
            List.of("max_prepared_transactions=200", "max_connections=300", "shared_buffers=16MB", "fsync=off");

    private final List<String> settings;

    /** The command that copies another server. It is empty for a new data directory. */
    private final List<String> origin;

    private Postgres(List<String> settings, List<String> origin) {
        super("postgres");
        this.origin = origin;
        this.settings = settings;
    }

    /** Starts a server with more settings, such as {@code max_prepared_transactions=0}. */
    public static Postgres start(String... settings) {
        return started(new Postgres(List.of(settings), List.of()));
    }

    /** Starts an independent server on a copy of the data directory. It has the same timeline. */
    public Postgres startCopy() {
        return startCopyWith("--no-manifest");
    }

    /** Starts a standby of this server. */
    Postgres startStandby() {
        return startCopyWith("--no-manifest", "--write-recovery-conf");
    }

    private Postgres startCopyWith(String... options) {
        var copy = Programs.database("copy", "postgres", port());
        copy.addAll(List.of(options));
        return started(new Postgres(settings, copy));
    }

    /** Shuts down cleanly, and starts as a standby that receives nothing. */
    void restartAsStandby() throws IOException {
        stop("INT");
        Files.createFile(directory().resolve("data/standby.signal"));
        restart();
    }

    @Override
    void install() {
        if (!origin.isEmpty()) {
            Child.run(origin, directory());
        }
    }

    @Override
    List<String> command() {
        var postgres = Programs.database("run", "postgres", port());
        Stream.concat(SETTINGS.stream(), settings.stream()).forEach(one -> postgres.addAll(List.of("-c", one)));
        return postgres;
    }

    /** After SIGKILL a segment of shared memory would stay. */
    @Override
    String lastSignal() {
        return "QUIT";
    }

    @Override
    void probe() throws SQLException {
        execute("postgres");
    }

    @Override
    public String url(String database) {
        return "jdbc:postgresql://" + address() + "/" + database;
    }

    @Override
    public String user() {
        return "postgres";
    }

    @Override
    public void create(String database) throws SQLException {
        execute("postgres", "create database " + database);
    }

    @Override
    public XADataSource xaDataSource(String database) {
        var source = new PGXADataSource();
        source.setUrl(url(database));
        source.setUser(user());
        return source;
    }
}
