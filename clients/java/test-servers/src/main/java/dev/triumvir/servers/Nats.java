package dev.triumvir.servers;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.triumvir.junit.internal.Port;
import java.io.BufferedReader;
import java.io.EOFException;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.InetAddress;
import java.net.Socket;
import java.nio.file.Path;
import java.util.List;
import java.util.stream.Stream;

/** NATS with JetStream. */
public final class Nats extends Server {
    private static final int TIMEOUT_MILLIS = 60_000;

    private Nats() {
        super("nats");
    }

    /** Starts a server. */
    public static Nats start() {
        return started(new Nats());
    }

    @Override
    List<String> command() {
        String program = Programs.find("nats-server", "TRIUMVIR_TEST_NATS", Stream.of(Path.of("/usr/sbin")));
        return List.of(program, "-js", "-sd", directory().toString(), "-a", Port.HOST, "-p", String.valueOf(port()));
    }

    @Override
    void probe() throws IOException {
        api("INFO", "");
    }

    /** Calls JetStream's API, such as {@code STREAM.INFO.orders}, and returns the answer. Both are JSON. */
    public String api(String call, String body) throws IOException {
        try (var socket = new Socket(InetAddress.getLoopbackAddress(), port());
                var lines = new BufferedReader(new InputStreamReader(socket.getInputStream(), UTF_8))) {
            socket.setSoTimeout(TIMEOUT_MILLIS);
            String request = "CONNECT {}\r\nSUB answer 1\r\nPUB $JS.API.%s answer %d\r\n%s\r\n"
                    .formatted(call, body.getBytes(UTF_8).length, body);
            socket.getOutputStream().write(request.getBytes(UTF_8));
            for (String line = lines.readLine(); line != null; line = lines.readLine()) {
                if (line.startsWith("MSG ")) {
                    return lines.readLine();
                }
            }
            throw new EOFException("NATS has closed the connection");
        }
    }
}
