package dev.triumvir.crash;

import dev.triumvir.junit.internal.Child;
import dev.triumvir.servers.Programs;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;

/** An instance of an application, in its own JVM. */
record Pod(String name, Path directory, Child process) {
    /** Does not wait until it is ready. */
    static Pod start(Class<?> application, String name, Path parent, List<String> settings) throws IOException {
        Path directory = Files.createDirectories(parent.resolve(name));
        var command = new ArrayList<>(Programs.java());
        command.addAll(
                List.of("-Dpod=" + name, "-cp", System.getProperty("java.class.path"), application.getName()));
        settings.forEach(setting -> command.add("--" + setting));
        return new Pod(name, directory, Child.start(command, directory.resolve(name + ".log")));
    }

    void awaitReady() {
        process.await(name + " to start", () -> process.log().contains("## ready"));
    }

    /** Lets its stopped transactions proceed. */
    void proceed() throws IOException {
        Files.createFile(directory.resolve("proceed"));
    }

    /** Returns the attempts that were stopped, or told committed, rolled-back or unknown. */
    List<String> attempts(String event) {
        String prefix = "## " + event + " ";
        String log = process.log();
        return log.substring(0, log.lastIndexOf('\n') + 1)
                .lines()
                .filter(line -> line.startsWith(prefix))
                .map(line -> line.substring(prefix.length()))
                .toList();
    }

    /** Waits until each stopped attempt has been told an outcome. */
    void awaitOutcomes() {
        process.await("the outcomes at " + name, () -> {
            var open = new ArrayList<>(attempts("stopped"));
            List.of("committed", "rolled-back", "unknown").forEach(told -> open.removeAll(attempts(told)));
            return open.isEmpty();
        });
    }
}
