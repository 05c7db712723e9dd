package dev.triumvir.servers;

import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import javax.sql.XADataSource;
import org.h2.jdbcx.JdbcDataSource;

/** H2 as a TCP server. */
public final class H2 extends Database {
    private H2() {
        super("h2");
    }

    /** Starts a server. */
    public static H2 start() {
        return started(new H2());
    }

    @Override
    List<String> command() {
        var command = new ArrayList<>(Programs.java(
                "org.h2.tools.Server", "-tcp", "-tcpPort", port(), "-baseDir", directory(), "-ifNotExists"));
        command.add(1, "-Dh2.bindAddress=127.0.0.1");
        return command;
    }

    @Override
    void probe() throws SQLException {
        execute("mem:probe");
    }

    @Override
    public String url(String database) {
        return "jdbc:h2:tcp://" + address() + "/" + database;
    }

    @Override
    public String user() {
        return "sa";
    }

    /** By default H2 writes a commit up to half a second after its answer, and closes with its last connection. */
    @Override
    public void create(String database) throws SQLException {
        execute(database, "set write_delay 0", "set db_close_delay -1");
    }

    @Override
    public XADataSource xaDataSource(String database) {
        var source = new JdbcDataSource();
        source.setURL(url(database));
        source.setUser(user());
        return source;
    }
}
