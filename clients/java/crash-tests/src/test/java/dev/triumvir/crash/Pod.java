package dev.triumvir.crash;

import dev.triumvir.servers.Instance;
import java.io.IOException;
import java.nio.file.Path;
import java.util.List;
import java.util.stream.Stream;

/** An instance of a Spring application. */
final class Pod extends Instance {
    Pod(Class<?> application, String name, Path parent, List<String> settings) throws IOException {
        super(name, parent, arguments(application, name, settings));
    }

    private static List<String> arguments(Class<?> application, String name, List<String> settings) {
        return Stream.concat(
                        Stream.of("-Dpod=" + name, "-cp", System.getProperty("java.class.path"), application.getName()),
                        settings.stream().map(setting -> "--" + setting))
                .toList();
    }

    void awaitReady() {
        process().await(name() + " to start", () -> process().log().contains("## ready"));
    }
}
