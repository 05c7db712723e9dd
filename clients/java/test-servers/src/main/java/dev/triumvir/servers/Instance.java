package dev.triumvir.servers;

import dev.triumvir.junit.internal.Child;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.stream.Stream;

/** An instance of an application, in its own JVM. It reports its attempts as {@code ## EVENT ATTEMPT}. */
public abstract class Instance {
    private final String name;
    private final Path directory;
    private final Child process;

    /** Starts a JVM with these arguments, in a new directory below the parent. Does not wait until it is ready. */
    protected Instance(String name, Path parent, List<String> arguments) throws IOException {
        this.name = name;
        directory = Files.createDirectories(parent.resolve(name));
        var command = new ArrayList<>(Programs.java());
        command.addAll(arguments);
        process = Child.start(command, directory.resolve(name + ".log"));
    }

    /** Creates a directory for the instances of one test. It stays in target/pods. */
    public static Path createParent(String test) throws IOException {
        return Files.createTempDirectory(Files.createDirectories(Path.of("target/pods").toAbsolutePath()), test);
    }

    /** Returns the name, which its directory and its log have, too. */
    public final String name() {
        return name;
    }

    /** Returns its working directory. */
    public final Path directory() {
        return directory;
    }

    /** Returns its JVM. */
    public final Child process() {
        return process;
    }

    /** Lets its stopped transactions proceed. */
    public final void proceed() throws IOException {
        Files.createFile(directory.resolve("proceed"));
    }

    /** Returns the attempts that were stopped, or told committed, rolled-back or unknown. */
    public final List<String> attempts(String event) {
        String prefix = "## " + event + " ";
        String log = process.log();
        return log.substring(0, log.lastIndexOf('\n') + 1)
                .lines()
                .filter(line -> line.startsWith(prefix))
                .map(line -> line.substring(prefix.length()))
                .toList();
    }

    /** Waits until each stopped attempt has been told an outcome. */
    public final void awaitOutcomes() {
        process.await("the outcomes at " + name, () -> {
            var open = new ArrayList<>(attempts("stopped"));
            List.of("committed", "rolled-back", "unknown").forEach(told -> open.removeAll(attempts(told)));
            return open.isEmpty();
        });
    }

    /** Returns the attempts that were told the wrong outcome, if these are the committed ones. */
    public final List<String> misled(List<String> committed) {
        return Stream.concat(
                        attempts("committed").stream().filter(attempt -> !committed.contains(attempt)),
                        attempts("rolled-back").stream().filter(committed::contains))
                .toList();
    }
}
