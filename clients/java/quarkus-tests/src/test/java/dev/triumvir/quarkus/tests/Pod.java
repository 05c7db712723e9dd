package dev.triumvir.quarkus.tests;

import dev.triumvir.junit.internal.Child;
import dev.triumvir.servers.Programs;
import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.regex.Pattern;

/** An instance of the packaged application. */
record Pod(Path directory, Child process) {
    private static final Pattern LISTENS = Pattern.compile("Listening on: (http://127\\.0\\.0\\.1:\\d+)\\s");
    private static final HttpClient HTTP =
            HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();

    /** Does not wait until it is ready. */
    static Pod start(Path directory, List<String> settings) throws IOException {
        var command = new ArrayList<>(Programs.java());
        settings.forEach(setting -> command.add("-D" + setting));
        command.add("-jar");
        command.add(Path.of("target/quarkus-app/quarkus-run.jar").toAbsolutePath().toString());
        return new Pod(directory, Child.start(command, Files.createDirectories(directory).resolve("log")));
    }

    /** Waits until its readiness check is up. */
    Pod ready() {
        process.await("the start", () -> address().isPresent() && !get("/q/health/ready").contains("DOWN"));
        return this;
    }

    String get(String path) {
        return send(path).join().body();
    }

    CompletableFuture<HttpResponse<String>> send(String path) {
        var request = HttpRequest.newBuilder(URI.create(address().orElseThrow() + path));
        return HTTP.sendAsync(request.build(), HttpResponse.BodyHandlers.ofString());
    }

    private Optional<String> address() {
        return LISTENS.matcher(process.log()).results().map(found -> found.group(1)).findFirst();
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
        process.await("the outcomes", () -> {
            var open = new ArrayList<>(attempts("stopped"));
            List.of("committed", "rolled-back", "unknown").forEach(told -> open.removeAll(attempts(told)));
            return open.isEmpty();
        });
    }
}
