package dev.triumvir.servers;

import dev.triumvir.junit.internal.Scratch;
import java.nio.file.Path;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import javax.sql.XADataSource;
import org.mariadb.jdbc.MariaDbDataSource;

/** MariaDB. TRIUMVIR_TEST_MARIADB may name the directory of its programs. */
public final class MariaDb extends Database {
    private final List<String> options;

    private MariaDb(List<String> options) {
        this(options, new Scratch("mariadb"));
    }

    private MariaDb(List<String> options, Scratch scratch) {
        super("mariadb", scratch);
        this.options = new ArrayList<>(options);
    }

    /** Starts a server with more options, such as {@code --innodb-lock-wait-timeout=5}. */
    public static MariaDb start(String... options) {
        return started(new MariaDb(List.of(options)));
    }

    /** The same in /var/tmp. In /dev/shm, the redo log is shared memory, of which a kill loses nothing. */
    public static MariaDb startOnDisk(String... options) {
        return started(new MariaDb(List.of(options), new Scratch("mariadb", Path.of("/var/tmp"))));
    }

    /** Starts a Galera cluster with one member. It needs Debian's package galera-4. */
    public static MariaDb startGalera() {
        var server = new MariaDb(List.of(
                "--wsrep-on=on",
                "--wsrep-provider=/usr/lib/galera/libgalera_smm.so",
                "--wsrep-cluster-address=gcomm://",
                "--wsrep-node-address=127.0.0.1",
                "--binlog-format=row"));
        String group = server.anotherPort().address();
        server.options.add("--wsrep-provider-options=gmcast.listen_addr=tcp://" + group + ";gcache.size=1M");
        return started(server);
    }

    @Override
    List<String> command() {
        var server = Programs.database("run", "mariadb", port());
        server.add("--max-connections=300");
        server.addAll(options);
        return server;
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
