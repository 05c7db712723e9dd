package dev.triumvir.servers;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.sql.SQLException;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import javax.sql.XADataSource;

/** An address that can move to another server, as a name in DNS does. Open connections stay where they are. */
public final class Router implements AutoCloseable {
    private final ServerSocket listener;
    private final Set<Socket> sockets = ConcurrentHashMap.newKeySet();
    private volatile Server target;

    /** Listens on a free port of 127.0.0.1. */
    public Router(Server first) {
        target = first;
        try {
            listener = new ServerSocket(0, 100, InetAddress.getByAddress(new byte[] {127, 0, 0, 1}));
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
        inBackground(this::accept);
    }

    /** New connections go to this server. */
    public void switchTo(Server next) {
        target = next;
    }

    /** Returns {@code HOST:PORT}. */
    public String address() {
        return "127.0.0.1:" + listener.getLocalPort();
    }

    /** Returns the JDBC URL of a database behind this address. */
    public String url(String database) {
        Database server = (Database) target;
        return server.url(database).replace(server.address(), address());
    }

    /** Returns the driver's data source for that URL, followed by these parameters. */
    public XADataSource xaDataSource(String database, String parameters) throws SQLException {
        XADataSource source = ((Database) target).xaDataSource(database);
        try {
            source.getClass().getMethod("setUrl", String.class).invoke(source, url(database) + parameters);
        } catch (ReflectiveOperationException e) {
            throw new SQLException(e);
        }
        return source;
    }

    private void accept() {
        while (!listener.isClosed()) {
            try {
                Socket client = listener.accept();
                inBackground(() -> serve(client));
            } catch (IOException e) {
                // The loop ends if the router was closed.
            }
        }
    }

    private void serve(Socket client) {
        sockets.add(client);
        try (client;
                var server = new Socket(listener.getInetAddress(), target.port())) {
            inBackground(() -> copy(server, client));
            copy(client, server);
        } catch (IOException e) {
            // The server is down, and the client sees its connection closed.
        }
        sockets.remove(client);
    }

    private static void copy(Socket from, Socket to) {
        try (to) {
            to.setTcpNoDelay(true);
            from.getInputStream().transferTo(to.getOutputStream());
        } catch (IOException e) {
            // One side has closed, and now the other one is closed, too.
        }
    }

    private static void inBackground(Runnable work) {
        var thread = new Thread(work, "router");
        thread.setDaemon(true);
        thread.start();
    }

    @Override
    public void close() throws IOException {
        listener.close();
        for (Socket socket : sockets) {
            socket.close();
        }
    }
}
