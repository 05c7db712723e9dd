package dev.triumvir.junit.internal;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.lang.ProcessBuilder.Redirect;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.stream.Stream;

/** A process that dies with this JVM, even if the JVM is killed with SIGKILL. */
public final class Child {
    /** Becomes the command, and leaves a shell behind that signals it when the standard input ends. */
    private static final String GUARD = """
            exec 3<&0 </dev/null
            ( (trap '' HUP INT TERM; read -r line <&3; kill -s "$0" $$; kill -s CONT $$) >/dev/null 2>&1 & )
            exec "$@" 3<&-
            """;

    private static final int TAIL_CHARS = 6_000;

    private final Process process;
    private final Path log;

    private Child(Process process, Path log) {
        this.process = process;
        this.log = log;
    }

    /** Starts a command in the directory of its log. It does not inherit variables that begin with TRIUMVIR_. */
    public static Child start(List<String> command, Path log) {
        return start(command, log, "KILL");
    }

    /** Starts a command that gets another signal than KILL when this JVM dies. */
    public static Child start(List<String> command, Path log, String lastSignal) {
        var guarded = new ArrayList<>(List.of("sh", "-c", GUARD, lastSignal));
        guarded.addAll(command);
        return startUnguarded(guarded, log);
    }

    /** Starts a command that ends by itself when its standard input ends. */
    public static Child startUnguarded(List<String> command, Path log) {
        var builder = builder(command, log.getParent()).redirectErrorStream(true);
        try {
            return new Child(
                    builder.redirectOutput(Redirect.appendTo(log.toFile())).start(), log);
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    /**
     * Runs a command to its end, and returns what it has printed.
     *
     * @throws IllegalStateException if it fails
     */
    public static String run(List<String> command, Path directory) {
        try {
            Process process =
                    builder(command, directory).redirectErrorStream(true).start();
            process.getOutputStream().close();
            String output = new String(process.getInputStream().readAllBytes(), UTF_8);
            int status = process.onExit().join().exitValue();
            if (status != 0) {
                throw new IllegalStateException(command.get(0) + " exited with status " + status + ":\n" + output);
            }
            return output;
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    private static ProcessBuilder builder(List<String> command, Path directory) {
        var builder = new ProcessBuilder(command).directory(directory.toFile());
        builder.environment().keySet().removeIf(name -> name.startsWith("TRIUMVIR_"));
        return builder;
    }

    /** Returns whether the process runs or is paused. */
    public boolean isAlive() {
        return process.isAlive();
    }

    /** Waits for a condition. Fails with the end of the log if the process exits first, or after the deadline. */
    public void await(String what, Callable<Boolean> condition) {
        try {
            Await.until(what, () -> {
                if (!isAlive()) {
                    throw new AssertionError("exit status " + process.exitValue() + " while waiting for " + what);
                }
                return condition.call();
            });
        } catch (AssertionError e) {
            String all = log();
            String tail = all.substring(Math.max(0, all.length() - TAIL_CHARS));
            throw new AssertionError(e.getMessage() + "; " + log.getFileName() + " ends with:\n" + tail, e);
        }
    }

    /** Returns the log, with that of earlier processes in the same file. */
    public String log() {
        try {
            return new String(Files.readAllBytes(log), UTF_8);
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    /** Kills the process and its descendants with SIGKILL, and waits for its end. Does nothing if it has ended. */
    public void kill() {
        if (isAlive()) {
            // A paused process cannot start or replace children.
            signal("STOP", Stream.of(process.toHandle()));
            List<ProcessHandle> descendants = process.descendants().toList();
            descendants.forEach(ProcessHandle::destroyForcibly);
            process.destroyForcibly().onExit().join();
            descendants.forEach(one -> Await.until("the end of process " + one.pid(), () -> isIn(one, "Z")));
        }
    }

    /** Sends a signal that ends the process, and waits for its end. Does nothing if it has ended. */
    public void stop(String signal) {
        if (isAlive()) {
            resume();
            signal(signal, Stream.of(process.toHandle()));
            Await.until("SIG" + signal + " to take effect", () -> !isAlive());
        }
    }

    /** Pauses the process and its descendants with SIGSTOP. Returns when no thread of the process runs any more. */
    public void pause() {
        signal("STOP", Stream.of(process.toHandle()));
        await("SIGSTOP to take effect", () -> isIn(process.toHandle(), "Tt"));
        signal("STOP", process.descendants());
    }

    /** Resumes the process and its descendants. */
    public void resume() {
        signal("CONT", Stream.concat(process.descendants(), Stream.of(process.toHandle())));
    }

    private void signal(String name, Stream<ProcessHandle> processes) {
        // A process may have ended in the meantime.
        var command = new ArrayList<>(List.of("sh", "-c", "kill -s \"$0\" \"$@\" || true", name));
        processes.forEach(one -> command.add(Long.toString(one.pid())));
        run(command, log.getParent());
    }

    /** Returns whether each thread is gone or in one of the states. Only Linux tells; elsewhere it is true. */
    private static boolean isIn(ProcessHandle process, String states) throws IOException {
        Path tasks = Path.of("/proc", Long.toString(process.pid()), "task");
        if (!Files.exists(tasks)) {
            return true;
        }
        try (Stream<Path> threads = Files.list(tasks)) {
            for (Path thread : threads.toList()) {
                String stat = Files.readString(thread.resolve("stat"));
                if (states.indexOf(stat.charAt(stat.lastIndexOf(')') + 2)) < 0) {
                    return false;
                }
            }
        }
        return true;
    }
}
