package dev.triumvir.quarkus.tests;

import dev.triumvir.servers.Instance;
import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.file.Path;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/** An instance of the packaged application. */
final class Pod extends Instance {
    private static final Pattern LISTENS = Pattern.compile("Listening on: (http://127\\.0\\.0\\.1:\\d+)\\s");
    private static final HttpClient HTTP =
            HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();

    Pod(String name, Path parent, List<String> settings) throws IOException {
        super(name, parent, arguments(settings));
    }

    private static List<String> arguments(List<String> settings) {
        String jar = Path.of("target/quarkus-app/quarkus-run.jar").toAbsolutePath().toString();
        return Stream.concat(settings.stream().map(setting -> "-D" + setting), Stream.of("-jar", jar)).toList();
    }

    /** Waits until its readiness check is up. */
    Pod ready() {
        process().await("the start", () -> address().isPresent() && !get("/q/health/ready").contains("DOWN"));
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
        return LISTENS.matcher(process().log()).results().map(found -> found.group(1)).findFirst();
    }
}
