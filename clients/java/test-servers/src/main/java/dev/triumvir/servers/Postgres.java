package dev.triumvir.servers;

import dev.triumvir.junit.internal.Child;
import java.io.File;
import java.io.IOException;
import java.nio.file.Files;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Comparator;
import java.util.List;
import java.util.stream.Stream;
import javax.sql.XADataSource;
import org.postgresql.xa.PGXADataSource;

/** PostgreSQL. Every role logs in without a password. TRIUMVIR_TEST_POSTGRES may name the directory of its programs. */
public final class Postgres extends Database {
    /** A killed server keeps its writes without fsync. With mmap it leaves nothing in /dev/shm. */
    private static final List<String> SETTINGS = List.of(
            "listen_addresses=127.0.0.1",
            "unix_socket_directories=",
            "max_prepared_transactions=200",
            "max_connections=300",
            "shared_buffers=16MB",
            "fsync=off",
            "dynamic_shared_memory_type=mmap");

    private final List<String> settings;

    /** The arguments of {@code pg_basebackup}, or none for a new data directory. */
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
        return started(new Postgres(settings, List.of("--port=" + port())));
    }

    /** Starts a standby of this server. */
    Postgres startStandby() {
        return started(new Postgres(settings, List.of("--port=" + port(), "--write-recovery-conf")));
    }

    /** Shuts down cleanly, and starts as a standby that receives nothing. */
    void restartAsStandby() throws IOException {
        stop("INT");
        Files.createFile(directory().resolve("data/standby.signal"));
        restart();
    }

    @Override
    void install() throws IOException {
        if (Programs.ROOT) {
            var users = directory().getFileSystem().getUserPrincipalLookupService();
            Files.setOwner(directory(), users.lookupPrincipalByName("nobody"));
        }
        if (!origin.isEmpty()) {
            var backup = program("pg_basebackup");
            backup.addAll(List.of("--host=127.0.0.1", "--username=postgres", "--checkpoint=fast", "--no-sync"));
            backup.addAll(List.of("--no-manifest", "--pgdata=data"));
            backup.addAll(origin);
            Child.run(backup, directory());
            return;
        }
        var initdb = program("initdb");
        initdb.addAll(List.of("--auth=trust", "--username=postgres", "--no-sync", "--no-locale", "-E", "UTF8", "data"));
        Child.run(initdb, directory());
    }

    @Override
    List<String> command() {
        var postgres = program("postgres");
        postgres.addAll(List.of("-D", "data", "-p", Integer.toString(port())));
        Stream.concat(SETTINGS.stream(), settings.stream()).forEach(one -> postgres.addAll(List.of("-c", one)));
        return postgres;
    }

    /** PostgreSQL refuses to run as root. Debian has a directory for each version. */
    private static List<String> program(String name) {
        var command = new ArrayList<String>();
        if (Programs.ROOT) {
            command.addAll(List.of("setpriv", "--reuid=nobody", "--regid=65534", "--clear-groups"));
        }
        var debian = Stream.ofNullable(new File("/usr/lib/postgresql").listFiles())
                .flatMap(Arrays::stream)
                .sorted(Comparator.reverseOrder())
                .map(version -> version.toPath().resolve("bin"));
        command.add(Programs.find(name, "TRIUMVIR_TEST_POSTGRES", debian));
        return command;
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
