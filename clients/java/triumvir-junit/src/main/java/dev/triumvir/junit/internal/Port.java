package dev.triumvir.junit.internal;

import java.io.IOException;
import java.net.DatagramSocket;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.ServerSocket;
import java.util.List;
import java.util.concurrent.ThreadLocalRandom;

/**
 * A TCP port on 127.0.0.1 that stays reserved while its server restarts.
 *
 * <p>It lies below the ephemeral range, so no outgoing connection takes it. The UDP port of the same number stays
 * bound, so no other test takes it, even in another process.
 */
public final class Port implements AutoCloseable {
    /** The address of all servers. */
    public static final String HOST = "127.0.0.1";

    private static final int FIRST = 10_240;
    private static final int EPHEMERAL = 32_768;
    private static final int ATTEMPTS = 1_000;

    private final DatagramSocket mark;
    private final int number;

    private Port(DatagramSocket mark) {
        this.mark = mark;
        this.number = mark.getLocalPort();
    }

    /** Reserves a port that has no reservation and no listener. */
    public static Port reserve() {
        IOException last = null;
        for (int attempt = 0; attempt < ATTEMPTS; attempt++) {
            try {
                return at(ThreadLocalRandom.current().nextInt(FIRST, EPHEMERAL));
            } catch (IOException taken) {
                last = taken;
            }
        }
        throw new IllegalStateException("no free port from " + FIRST + " to " + EPHEMERAL, last);
    }

    /** Reserves two ports, of which the second is so far above the first. */
    public static List<Port> reservePair(int distance) {
        for (int attempt = 0; attempt < ATTEMPTS; attempt++) {
            Port upper = reserve();
            try {
                return List.of(at(upper.number - distance), upper);
            } catch (IOException taken) {
                upper.close();
            }
        }
        throw new IllegalStateException("no free pair of ports from " + FIRST + " to " + EPHEMERAL);
    }

    private static Port at(int number) throws IOException {
        var address = new InetSocketAddress(InetAddress.getAllByName(HOST)[0], number);
        var mark = new DatagramSocket(address);
        try (var listener = new ServerSocket()) {
            listener.bind(address);
            return new Port(mark);
        } catch (IOException taken) {
            mark.close();
            throw taken;
        }
    }

    /** Returns the port's number. */
    public int number() {
        return number;
    }

    /** Returns {@code HOST:PORT}. */
    public String address() {
        return HOST + ":" + number;
    }

    @Override
    public void close() {
        mark.close();
    }
}
