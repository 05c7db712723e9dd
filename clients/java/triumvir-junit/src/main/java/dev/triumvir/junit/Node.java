package dev.triumvir.junit;

import dev.triumvir.junit.internal.Child;
import java.nio.file.Path;
import java.util.List;

/** A process of a {@link LocalCluster}: a replica or a participant. */
public final class Node {
    private final String name;
    private final List<String> command;
    private final Path log;
    private volatile Child child;
    private volatile boolean running;

    Node(String name, List<String> command, Path directory) {
        this.name = name;
        this.command = List.copyOf(command);
        this.log = directory.resolve(name + ".log");
        this.child = Child.start(command, log);
        this.running = true;
    }

    /** Kills the process with SIGKILL, and waits for its end. Its data stays. */
    public synchronized void kill() {
        running = false;
        child.kill();
    }

    /** Pauses the process with SIGSTOP. It keeps its connections, but does not answer. */
    public synchronized void pause() {
        running = false;
        child.pause();
    }

    /** Resumes a paused process. */
    public synchronized void resume() {
        if (!child.isAlive()) {
            throw new IllegalStateException(name + " has ended: restart it");
        }
        child.resume();
        running = true;
    }

    /**
     * Kills the process if it runs, and starts it with the same data and addresses. Does not wait for it: see {@link
     * LocalCluster#awaitReady()}.
     */
    public synchronized void restart() {
        kill();
        child = Child.start(command, log);
        running = true;
    }

    /** Returns false after {@link #kill()} and {@link #pause()}. */
    public boolean isRunning() {
        return running;
    }

    /** Returns what the process has logged since the start of the cluster. */
    public String log() {
        return child.log();
    }

    Child child() {
        return child;
    }

    @Override
    public String toString() {
        return name;
    }
}
