package dev.triumvir.servers;

import dev.triumvir.junit.internal.Child;
import java.nio.file.Path;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import java.util.stream.Stream;
import javax.sql.XADataSource;
import org.mariadb.jdbc.MariaDbDataSource;

/** MariaDB. TRIUMVIR_TEST_MARIADB may name the directory of its programs. */
public final class MariaDb extends Database {
    private final List<String> options;

    private MariaDb(List<String> options) {
        super("mariadb");
        this.options = options;
    }

    /** Starts a server with more options, such as {@code --innodb-lock-wait-timeout=5}. */
    public static MariaDb start(String... options) {
        return started(new MariaDb(List.of(options)));
    }

    @Override
    void install() {
        var install = program("mariadb-install-db");
        install.addAll(List.of("--skip-test-db", "--auth-root-authentication-method=normal"));
        Child.run(install, directory());
    }

    @Override
    List<String> command() {
        var server = program("mariadbd");
        server.addAll(
                List.of("--bind-address=127.0.0.1", "--port=" + port(), "--socket=socket", "--max-connections=300"));
        server.addAll(options);
        return server;
    }

    /** A killed server keeps its writes without fsync. */
    private List<String> program(String name) {
        String program = Programs.find(name, "TRIUMVIR_TEST_MARIADB", Stream.of(Path.of("/usr/sbin")));
        var command = new ArrayList<>(List.of(program, "--no-defaults"));
        command.addAll(List.of("--datadir=" + directory().resolve("data"), "--tmpdir=" + directory()));
        command.addAll(
                List.of("--innodb-buffer-pool-size=16M", "--innodb-log-file-size=4M", "--innodb-flush-method=nosync"));
        if (Programs.ROOT) {
            command.add("--user=root");
        }
        return command;
    }

    @Override
    void probe() throws SQLException {
        execute("mysql");
    }

    @Override
    public String url(String database) {
        return "jdbc:mariadb://" + address() + "/" + database;
    }

    @Override
    public String user() {
        return "root";
    }

    @Override
    public void create(String database) throws SQLException {
        execute("mysql", "create database " + database);
    }

    @Override
    public XADataSource xaDataSource(String database) throws SQLException {
        var source = new MariaDbDataSource(url(database));
        source.setUser(user());
        return source;
    }
}
