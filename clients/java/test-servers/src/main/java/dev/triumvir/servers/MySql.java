package dev.triumvir.servers;

import com.mysql.cj.jdbc.MysqlXADataSource;
import dev.triumvir.junit.internal.Child;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import java.util.stream.Stream;
import javax.sql.XADataSource;

/** MySQL. TRIUMVIR_TEST_MYSQL must name the directory of its programs, since MariaDB has a {@code mysqld}, too. */
public final class MySql extends Database {
    private static final String PROGRAMS = "TRIUMVIR_TEST_MYSQL";

    private final List<String> options;

    private MySql(List<String> options) {
        super("mysql");
        this.options = options;
    }

    /** Starts a server with more options. */
    public static MySql start(String... options) {
        if (System.getenv(PROGRAMS) == null) {
            throw new IllegalStateException("set " + PROGRAMS + " to the directory with MySQL's mysqld");
        }
        return started(new MySql(List.of(options)));
    }

    @Override
    void install() {
        var install = mysqld();
        install.add("--initialize-insecure");
        Child.run(install, directory());
    }

    @Override
    List<String> command() {
        var server = mysqld();
        server.addAll(List.of("--bind-address=127.0.0.1", "--port=" + port(), "--socket=socket", "--mysqlx=OFF"));
        server.add("--max-connections=300");
        server.addAll(options);
        return server;
    }

    private List<String> mysqld() {
        var command = new ArrayList<>(List.of(Programs.find("mysqld", PROGRAMS, Stream.empty()), "--no-defaults"));
        command.addAll(List.of("--datadir=" + directory().resolve("data"), "--tmpdir=" + directory()));
        command.addAll(List.of("--innodb-buffer-pool-size=16M", "--innodb-flush-method=nosync"));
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
        return "jdbc:mysql://" + address() + "/" + database;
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
    public XADataSource xaDataSource(String database) {
        var source = new MysqlXADataSource();
        source.setUrl(url(database));
        source.setUser(user());
        return source;
    }
}
