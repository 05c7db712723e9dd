package dev.triumvir.servers;

import dev.triumvir.junit.internal.Child;
import dev.triumvir.junit.internal.Port;
import dev.triumvir.junit.internal.Scratch;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;

/** A server in a process of its own, with a port on 127.0.0.1 and a temporary directory. Neither outlives the JVM. */
public abstract class Server implements AutoCloseable {
    private final String name;
    private final Port port = Port.reserve();
    private final List<Port> otherPorts = new ArrayList<>();
    private final Scratch scratch;
    private volatile Child child;

    Server(String name) {
        this(name, new Scratch(name));
    }

    Server(String name, Scratch scratch) {
        this.name = name;
        this.scratch = scratch;
    }

    /** Installs and starts a server, and returns it. */
    static <S extends Server> S started(S server) {
        try {
            server.install();
            server.restart();
            return server;
        } catch (IOException e) {
            server.close();
            throw new UncheckedIOException(e);
        } catch (RuntimeException | AssertionError e) {
            server.close();
            throw e;
        }
    }

    /** Creates the files that the first start needs. */
    void install() throws IOException {}

    abstract List<String> command();

    /** Throws unless the server serves clients. */
    abstract void probe() throws Exception;

    /** Returns the signal that ends the server for good. */
    String lastSignal() {
        return "KILL";
    }

    /** Reserves a further port until the server is closed. */
    final Port anotherPort() {
        Port other = Port.reserve();
        otherPorts.add(other);
        return other;
    }

    final Path directory() {
        return scratch.path();
    }

    /** Returns the port, which stays the same after a restart. */
    public final int port() {
        return port.number();
    }

    /** Returns {@code HOST:PORT}. */
    public final String address() {
        return port.address();
    }

    /** Kills the server with SIGKILL. It keeps all that it has acknowledged. */
    public final void kill() {
        if (child != null) {
            child.kill();
        }
    }

    /** Shuts the server down with SIGTERM, and waits for its end. */
    public final void stop() {
        stop("TERM");
    }

    final void stop(String signal) {
        child.stop(signal);
    }

    /** Kills the server if it runs, starts it with its data, and waits until it serves clients. */
    public final void restart() {
        kill();
        child = Child.start(command(), directory().resolve(name + ".log"), lastSignal());
        child.await(name + " to start", () -> {
            probe();
            return true;
        });
    }

    /** Pauses the server with SIGSTOP. */
    public final void pause() {
        child.pause();
    }

    /** Resumes a paused server. */
    public final void resume() {
        child.resume();
    }

    /** Returns the log of all runs. */
    public final String log() {
        return child.log();
    }

    @Override
    public final void close() {
        if (child != null) {
            child.stop(lastSignal());
        }
        port.close();
        otherPorts.forEach(Port::close);
        scratch.close();
    }

    @Override
    public final String toString() {
        return name;
    }
}
