package dev.triumvir.xa.internal.cluster;

import dev.triumvir.xa.internal.support.Log;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.concurrent.TimeUnit;

/** The certificate or the token of the application. Both are replaced while it runs. */
public final class Credentials {
    /** After this time, the next request reads the files again. */
    private static final long READ_NANOS = TimeUnit.SECONDS.toNanos(1);

    /** What one request uses. Both may be null, but a token always comes with TLS. */
    record Access(Tls tls, String token) {
        @Override
        public String toString() {
            return "Access";
        }
    }

    private final Path tokenFile;
    private volatile Access access;
    private volatile long lastRead = System.nanoTime();
    private String complaint = "";

    /**
     * Both may be null.
     *
     * @throws IllegalArgumentException unless the files are usable
     */
    public Credentials(Path directory, Path named) {
        boolean hasOnlyToken = directory != null
                && Files.exists(directory.resolve("token"))
                && !Files.exists(directory.resolve("tls.crt"))
                && !Files.exists(directory.resolve("tls.key"));
        tokenFile = named == null && hasOnlyToken ? directory.resolve("token") : named;
        Tls tls = directory == null && tokenFile == null ? null : new Tls(directory, tokenFile == null);
        access = new Access(tls, tokenFile == null ? null : Token.read(tokenFile));
    }

    boolean hasTls() {
        return access.tls() != null;
    }

    boolean hasToken() {
        return tokenFile != null;
    }

    Access current() {
        long due = System.nanoTime() - READ_NANOS;
        return lastRead - due > 0 || !hasTls() ? access : since(due);
    }

    /** After the cluster has refused the caller. */
    Access reread() {
        return hasTls() ? since(System.nanoTime()) : access;
    }

    /** What was last usable outlasts a writer that is not atomic. */
    private synchronized Access since(long time) {
        if (lastRead - time > 0) {
            return access;
        }
        long start = System.nanoTime();
        Tls tls = access.tls();
        String token = access.token();
        var complaints = new ArrayList<String>();
        try {
            tls = tls.renewed();
        } catch (IllegalArgumentException e) {
            complaints.add(e.getMessage());
        }
        try {
            token = tokenFile == null ? null : Token.read(tokenFile);
        } catch (IllegalArgumentException e) {
            complaints.add(e.getMessage());
        }
        String before = complaint;
        complaint = String.join("; ", complaints);
        if (!complaints.isEmpty() && !complaint.equals(before)) {
            Log.warn("keeping the last usable credentials: " + complaint);
        }
        access = new Access(tls, token);
        lastRead = start;
        return access;
    }
}
