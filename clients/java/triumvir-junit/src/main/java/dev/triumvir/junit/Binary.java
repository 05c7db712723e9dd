package dev.triumvir.junit;

import java.io.File;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.Map;

/** Finds the binary {@code triumvir}. */
final class Binary {
    private Binary() {}

    static Path find(Map<String, String> environment) {
        String named = environment.getOrDefault("TRIUMVIR_BIN", "");
        if (!named.isEmpty()) {
            Path path = Path.of(named).toAbsolutePath();
            if (!isProgram(path)) {
                throw new IllegalStateException("TRIUMVIR_BIN names " + path + ", which is no executable file");
            }
            return path;
        }
        return Arrays.stream(environment.getOrDefault("PATH", "").split(File.pathSeparator))
                .map(directory -> Path.of(directory, "triumvir").toAbsolutePath())
                .filter(Binary::isProgram)
                .findFirst()
                .orElseThrow(
                        () -> new IllegalStateException("triumvir is not in PATH: install it, or set TRIUMVIR_BIN"));
    }

    private static boolean isProgram(Path path) {
        return Files.isRegularFile(path) && Files.isExecutable(path);
    }
}
