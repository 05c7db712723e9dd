package dev.triumvir.servers;

import com.mysql.cj.jdbc.MysqlXADataSource;
import java.sql.SQLException;
import java.util.List;
import javax.sql.XADataSource;

/** MySQL. TRIUMVIR_TEST_MYSQL must name the directory of its programs, since MariaDB has a {@code mysqld}, too. */
public final class MySql extends Database {
    private final List<String> options;

    private MySql(List<String> options) {
        super("mysql");
        this.options = options;
    }

    /** Starts a server with more options. */
    public static MySql start(String... options) {
        return started(new MySql(List.of(options)));
    }

    @Override
    List<String> command() {
        var server = Programs.database("run", "mysql", port());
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
