package dev.triumvir.servers;

import dev.triumvir.junit.internal.Port;
import java.io.IOException;
import java.net.InetAddress;
import java.net.Socket;
import java.sql.SQLException;
import java.util.List;
import javax.sql.XADataSource;
import org.apache.derby.jdbc.ClientXADataSource;

/** Derby's network server. */
public final class Derby extends Database {
    private Derby() {
        super("derby");
    }

    /** Starts a server. */
    public static Derby start() {
        return started(new Derby());
    }

    @Override
    List<String> command() {
        String main = "org.apache.derby.drda.NetworkServerControl";
        return Programs.java(main, "start", "-h", Port.HOST, "-p", port(), "-noSecurityManager");
    }

    @Override
    void probe() throws IOException {
        new Socket(InetAddress.getLoopbackAddress(), port()).close();
    }

    @Override
    public String url(String database) {
        return "jdbc:derby://" + address() + "/" + database;
    }

    @Override
    public String user() {
        return "app";
    }

    @Override
    public String password() {
        return "app";
    }

    @Override
    public void create(String database) throws SQLException {
        execute(database + ";create=true");
    }

    @Override
    public XADataSource xaDataSource(String database) {
        var source = new ClientXADataSource();
        source.setServerName(Port.HOST);
        source.setPortNumber(port());
        source.setDatabaseName(database);
        source.setUser(user());
        source.setPassword(password());
        return source;
    }
}
