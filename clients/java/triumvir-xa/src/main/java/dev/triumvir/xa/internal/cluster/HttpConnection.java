package dev.triumvir.xa.internal.cluster;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import dev.triumvir.xa.internal.support.Log;
import java.io.ByteArrayOutputStream;
import java.io.EOFException;
import java.io.IOException;
import java.io.InputStream;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.net.SocketTimeoutException;
import java.util.Arrays;
import java.util.Locale;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;

/**
 * One HTTP/1.1 connection, used by one thread at a time.
 *
 * <p>The JDK's clients do not fit. {@code HttpURLConnection} keeps five idle connections, and sends a POST again by
 * itself, so a refused connection does not prove that no commit request has left. {@code java.net.http} hands each
 * request between threads, which costs several times the CPU time.
 */
final class HttpConnection {
    private static final int BODY_MAX = 64 << 20;
    private static final int LINE_MAX = 16 << 10;
    /** A longer request may not fit into the socket's buffer. Then the write blocks, and it has no timeout. */
    private static final int BUFFERED_MAX = 8 << 10;

    /** The document is null if the body is no JSON object. */
    record Response(int status, Json document) {
        /** Whether the server refuses the caller. */
        boolean isDenial() {
            return status == 401 || status == 403;
        }
    }

    /** Nothing has accepted the connection. */
    static final class Unreachable extends IOException {
        private static final long serialVersionUID = 1;

        private Unreachable(IOException cause) {
            super(Log.describe(cause));
        }
    }

    private final String authority;
    private final Tls tls;
    private final Socket plain = new Socket();
    private final Socket socket;
    private final InputStream in;
    private final byte[] buffer = new byte[4096];
    private int position;
    private int limit;
    private boolean isReusable;
    private long lastUsed;

    HttpConnection(String host, int port, Tls tls, int timeoutMillis) throws IOException {
        this.tls = tls;
        authority = (host.contains(":") ? "[" + host + "]" : host) + ":" + port;
        try {
            plain.connect(new InetSocketAddress(host, port), timeoutMillis);
            plain.setTcpNoDelay(true);
            plain.setSoTimeout(timeoutMillis);
            socket = tls == null ? plain : tls.secure(plain, host, port);
            in = socket.getInputStream();
        } catch (IOException | RuntimeException e) {
            close();
            if (e instanceof IOException cause && !plain.isConnected()) {
                throw new Unreachable(cause);
            }
            throw e;
        }
    }

    /** The body, the traceparent and the token may be null. */
    Response send(String method, String path, byte[] body, String traceparent, String token, int timeoutMillis)
            throws IOException {
        isReusable = false;
        socket.setSoTimeout(timeoutMillis);
        write(request(method, path, body, traceparent, token), timeoutMillis);
        try {
            Response response = read();
            while (response.status() < 200) {
                response = read();
            }
            lastUsed = System.nanoTime();
            // The replica may close it, because it has not read the body. That would put the next request in doubt.
            isReusable &= !response.isDenial();
            return response;
        } catch (NumberFormatException | IndexOutOfBoundsException e) {
            throw new IOException("the answer is not HTTP/1.1", e);
        }
    }

    boolean uses(Tls other) {
        return Objects.equals(tls, other);
    }

    boolean isReusable() {
        return isReusable && position == limit;
    }

    long idleMillis() {
        return TimeUnit.NANOSECONDS.toMillis(System.nanoTime() - lastUsed);
    }

    /** Whether the other side has closed the connection. It takes a millisecond. */
    boolean isStale() {
        try {
            socket.setSoTimeout(1);
            fill();
            return true;
        } catch (IOException e) {
            return !(e instanceof SocketTimeoutException);
        }
    }

    /** It never blocks, unlike the close of TLS. */
    void close() {
        Log.quietly(plain::close);
    }

    private byte[] request(String method, String path, byte[] body, String traceparent, String token) {
        var head = new StringBuilder(256).append(method).append(' ').append(path);
        head.append(" HTTP/1.1\r\nhost: ").append(authority);
        if (token != null) {
            head.append("\r\nauthorization: Bearer ").append(token);
        }
        if (traceparent != null) {
            head.append("\r\ntraceparent: ").append(traceparent);
        }
        if (body == null) {
            return head.append("\r\n\r\n").toString().getBytes(ISO_8859_1);
        }
        head.append("\r\ncontent-type: application/json\r\ncontent-length: ")
                .append(body.length)
                .append("\r\n\r\n");
        byte[] request = Arrays.copyOf(head.toString().getBytes(ISO_8859_1), head.length() + body.length);
        System.arraycopy(body, 0, request, head.length(), body.length);
        return request;
    }

    private void write(byte[] request, int timeoutMillis) throws IOException {
        var written = new CompletableFuture<Void>();
        if (request.length > BUFFERED_MAX) {
            var _ = written.orTimeout(timeoutMillis, TimeUnit.MILLISECONDS).exceptionally(timeout -> {
                close();
                return null;
            });
        }
        try {
            socket.getOutputStream().write(request);
        } finally {
            written.complete(null);
        }
    }

    private Response read() throws IOException {
        String first = line();
        if (!first.startsWith("HTTP/1.")) {
            throw new IOException("the answer is not HTTP/1.1");
        }
        int status = Integer.parseInt(first, 9, 12, 10);
        boolean staysOpen = first.startsWith("HTTP/1.1");
        boolean isChunked = false;
        int length = status < 200 || status == 204 || status == 304 ? 0 : -1;
        for (String header = line(); !header.isEmpty(); header = line()) {
            String lower = header.toLowerCase(Locale.ROOT);
            if (lower.startsWith("content-length:")) {
                length = Integer.parseInt(
                        lower.substring("content-length:".length()).trim());
            }
            isChunked |= lower.startsWith("transfer-encoding:") && lower.contains("chunked");
            staysOpen &= !(lower.startsWith("connection:") && lower.contains("close"));
        }
        var body = new ByteArrayOutputStream(256);
        if (isChunked) {
            readChunks(body);
        } else if (length >= 0) {
            copy(length, body);
        } else {
            staysOpen = false;
            body.write(buffer, position, limit - position);
            body.writeBytes(in.readNBytes(BODY_MAX));
        }
        isReusable = staysOpen;
        return new Response(status, Json.parse(body.toByteArray()));
    }

    private void readChunks(ByteArrayOutputStream body) throws IOException {
        for (int size = chunkSize(); size != 0; size = chunkSize()) {
            copy(size, body);
            line();
        }
        while (!line().isEmpty()) {
            // Trailers mean nothing here.
        }
    }

    private int chunkSize() throws IOException {
        return Integer.parseInt(line().split(";", 2)[0].trim(), 16);
    }

    private void copy(int length, ByteArrayOutputStream body) throws IOException {
        if (length < 0 || length > BODY_MAX - body.size()) {
            throw new IOException("the answer is too long");
        }
        for (int left = length; left > 0; ) {
            fill();
            int count = Math.min(left, limit - position);
            body.write(buffer, position, count);
            position += count;
            left -= count;
        }
    }

    private String line() throws IOException {
        var line = new StringBuilder(64);
        while (line.length() < LINE_MAX) {
            fill();
            char next = (char) (buffer[position++] & 0xff);
            if (next == '\n') {
                return line.toString();
            } else if (next != '\r') {
                line.append(next);
            }
        }
        throw new IOException("the answer is not HTTP/1.1");
    }

    /** Makes sure that the buffer has a byte. */
    private void fill() throws IOException {
        if (position == limit) {
            int count = in.read(buffer);
            if (count < 0) {
                throw new EOFException("the connection was closed");
            }
            position = 0;
            limit = count;
        }
    }
}
