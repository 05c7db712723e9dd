package dev.triumvir.junit.internal;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.lang.ProcessBuilder.Redirect;
import java.nio.file.Files;
import java.nio.file.Path;

/** A temporary directory that is deleted when it is closed, or when this JVM dies. */
public final class Scratch implements AutoCloseable {
    /** Only this JVM holds the other end of the standard input. A dying server may still write, so it tries twice. */
    private static final String GUARD =
            "trap '' HUP INT TERM; read -r line || sleep 1; rm -rf \"$0\" || { sleep 3; rm -rf \"$0\"; }";

    private final Path path;
    private final Process guard;

    /** Creates a directory whose name contains {@code name}, below TMPDIR if that is set. */
    public Scratch(String name) {
        this(name, temporary());
    }

    /** Creates it below {@code parent}. */
    public Scratch(String name, Path parent) {
        try {
            path = Files.createTempDirectory(parent.toAbsolutePath(), "triumvir-" + name + "-");
            guard = new ProcessBuilder("sh", "-c", GUARD, path.toString())
                    .redirectErrorStream(true)
                    .redirectOutput(Redirect.DISCARD)
                    .start();
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    private static Path temporary() {
        String named = System.getenv().getOrDefault("TMPDIR", "");
        return Path.of(named.isEmpty() ? System.getProperty("java.io.tmpdir") : named);
    }

    /** Returns the directory. */
    public Path path() {
        return path;
    }

    @Override
    public void close() {
        if (!guard.isAlive()) {
            return;
        }
        try (var input = guard.getOutputStream()) {
            input.write('\n');
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
        guard.onExit().join();
    }
}
