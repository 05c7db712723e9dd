import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.charset.StandardCharsets;

/** Starts a broker for tests in the current directory, and obeys commands. The settings are system properties. */
abstract class Launcher {
    static final boolean SECURE = Boolean.getBoolean("secure");

    /** Starts the broker, with AMQP on one port and its own protocol on another. */
    abstract void start(String amqpPort, String options, String jmsPort) throws Exception;

    /** Carries out a command. */
    abstract void obey(String[] words) throws Exception;

    static String[] list(String setting) {
        String value = System.getProperty(setting, "");
        return value.isEmpty() ? new String[0] : value.split(",");
    }

    void run(String[] ports) throws Exception {
        start(ports[0], System.getProperty("options", ""), ports[1]);
        var control = new ServerSocket(Integer.parseInt(ports[2]), 50, InetAddress.getLoopbackAddress());
        while (true) {
            try (var socket = control.accept()) {
                var input = new InputStreamReader(socket.getInputStream(), StandardCharsets.UTF_8);
                String line = new BufferedReader(input).readLine();
                try {
                    if (line != null) obey(line.split(" ", -1));
                } catch (Exception failure) {
                    socket.getOutputStream().write(failure.toString().getBytes(StandardCharsets.UTF_8));
                }
            }
        }
    }
}
