package dev.triumvir.servers;

import java.io.File;
import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.net.URISyntaxException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Locale;
import java.util.stream.Stream;

/** Finds the programs of the servers. */
public final class Programs {
    static final boolean ROOT = System.getProperty("user.name").equals("root");

    private Programs() {}

    /** Returns the command for a JVM that starts quickly, without class path and main class. */
    public static List<String> java() {
        String java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
        return List.of(java, "-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData");
    }

    /** Returns the command that runs a main class with this module's dependencies, whatever the test's own are. */
    static List<String> java(String main, Object... arguments) {
        try (InputStream jars = Programs.class.getResourceAsStream("/servers.classpath")) {
            Path own = Path.of(Programs.class
                    .getProtectionDomain()
                    .getCodeSource()
                    .getLocation()
                    .toURI());
            String path = own + File.pathSeparator + new String(jars.readAllBytes(), StandardCharsets.UTF_8).strip();
            var command = new ArrayList<>(java());
            command.addAll(List.of("-cp", path, main));
            Arrays.stream(arguments).map(String::valueOf).forEach(command::add);
            return command;
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        } catch (URISyntaxException e) {
            throw new IllegalStateException(e);
        }
    }

    /** Returns the command for an action of the script that starts all database servers. The caller adds options. */
    static List<String> database(String action, String kind, int port) {
        var command = new ArrayList<>(List.of("env", "INITDB_OPTIONS=--no-locale --encoding=UTF8"));
        // A child does not inherit this variable.
        String variable = "TRIUMVIR_TEST_" + kind.toUpperCase(Locale.ROOT);
        command.add(variable + "=" + System.getenv().getOrDefault(variable, ""));
        Path script = Path.of("../../../crates/triumvir-testkit/src/database.sh");
        command.addAll(List.of(script.toAbsolutePath().toString(), "--light", action, kind, ".", "" + port));
        return command;
    }

    /** Looks in the directory that the variable names. If it is not set, looks in {@code usual}, then in PATH. */
    static String find(String program, String variable, Stream<Path> usual) {
        String named = System.getenv(variable);
        Stream<Path> path =
                Arrays.stream(System.getenv("PATH").split(File.pathSeparator)).map(Path::of);
        return (named == null ? Stream.concat(usual, path) : Stream.of(Path.of(named)))
                .map(directory -> directory.resolve(program).toAbsolutePath())
                .filter(Files::isExecutable)
                .findFirst()
                .orElseThrow(() -> new IllegalStateException(
                        program + " is not installed: install it, or set " + variable + " to its directory"))
                .toString();
    }
}
