package dev.triumvir.xa.internal.cluster;

import dev.triumvir.xa.internal.support.Log;
import dev.triumvir.xa.internal.support.Settings;
import dev.triumvir.xa.internal.support.Worker;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.security.SecureRandom;
import java.time.Duration;
import java.util.Locale;
import java.util.Optional;
import java.util.UUID;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.regex.Pattern;

/**
 * Generates the ids of transactions. It reads the cluster's id and time in the background: this machine's clock may be
 * wrong.
 */
public final class Ids {
    /** In place of the cluster's id, until that is known. Such a branch is prepared only if it commits alone. */
    public static final String NO_CLUSTER = "-";

    private static final Pattern ID = Pattern.compile("[0-9a-f]{8}-[0-9a-f]{4}-7[0-9a-f]{3}-[0-9a-f]{4}-[0-9a-f]{12}");
    private static final Pattern CLUSTER_ID = Pattern.compile("[0-9a-f]{8}.*");
    private static final Duration INTERVAL = Duration.ofSeconds(10);
    private static final Duration INTERVAL_AFTER_FAILURE = Duration.ofMillis(200);
    private static final Duration INTERVAL_WHILE_DENIED = Duration.ofMillis(500);

    private record Reading(String cluster, long millis, long nanos) {}

    private final SecureRandom random = new SecureRandom();
    private final Cluster cluster;
    private final CountDownLatch firstReading = new CountDownLatch(1);
    /** Open after the first reading, after its refusal, and after a stop without one. */
    private final CountDownLatch start = new CountDownLatch(1);
    private final Worker worker = new Worker("clock", this::step, start::countDown);
    private final long startDeadline;
    private volatile Reading reading = new Reading(NO_CLUSTER, System.currentTimeMillis(), System.nanoTime());
    private volatile String error = "the cluster has not answered yet";
    /** Whether the cluster has refused the last reading, which it allows to every caller that it accepts. */
    private volatile boolean isDenied;

    public Ids(Cluster cluster, Settings settings) {
        this.cluster = cluster;
        startDeadline = System.nanoTime() + settings.commitTimeout().toNanos();
    }

    public static boolean isId(String text) {
        return ID.matcher(text).matches();
    }

    /** When the transaction with this id began, by the cluster's clock. */
    public static long millis(String id) {
        return UUID.fromString(id).getMostSignificantBits() >>> 16;
    }

    /** The id in the cluster's spelling. */
    public static String checked(String text) {
        String id = String.valueOf(text).strip().toLowerCase(Locale.ROOT);
        if (!isId(id)) {
            throw new IllegalArgumentException(
                    Log.clean("'" + text + "'") + " is not the id of a transaction, which is a UUID of version 7");
        }
        return id;
    }

    public Worker worker() {
        return worker;
    }

    /**
     * The first characters of the cluster's id, or {@link #NO_CLUSTER}. Only just after the start does it wait for
     * them.
     */
    public String clusterId() {
        Worker.await(start, startDeadline);
        return reading.cluster();
    }

    /** Why no transaction can be prepared now. */
    public Optional<String> trouble() {
        return cluster.silence().or(() -> Optional.ofNullable(isDenied || firstReading.getCount() > 0 ? error : null));
    }

    /** A UUID of version 7. */
    public String next() {
        Reading last = reading;
        long millis = last.millis() + TimeUnit.NANOSECONDS.toMillis(System.nanoTime() - last.nanos());
        byte[] bytes = new byte[10];
        random.nextBytes(bytes);
        ByteBuffer bits = ByteBuffer.wrap(bytes);
        long high = (millis << 16) | 0x7000 | (bits.getShort() & 0xfff);
        return new UUID(high, (bits.getLong() >>> 2) | Long.MIN_VALUE).toString();
    }

    /** Asks the cluster now, and returns what {@link #clusterId} returns from then on. */
    public String read() throws IOException {
        Json answer = cluster.describe();
        if (!CLUSTER_ID.matcher(answer.text("id")).matches()) {
            throw new IOException("the cluster has no id yet");
        }
        String id = answer.text("id").substring(0, 8);
        String before = reading.cluster();
        reading = new Reading(id, answer.number("time_millis"), System.nanoTime());
        firstReading.countDown();
        start.countDown();
        if (!before.equals(NO_CLUSTER) && !before.equals(id)) {
            Log.error("the replicas now belong to the cluster " + id + ". Prepared branches of the cluster " + before
                    + " need an operator");
        }
        return id;
    }

    private Duration step() {
        try {
            read();
            if (isDenied) {
                isDenied = false;
                Log.info("the cluster accepts this instance again");
            }
            return INTERVAL;
        } catch (Cluster.Denied e) {
            error = e.getMessage();
            if (!isDenied) {
                isDenied = true;
                Log.warn("this instance needs new credentials, and keeps trying: " + error);
            }
            start.countDown();
            return INTERVAL_WHILE_DENIED;
        } catch (IOException e) {
            error = e.getMessage();
            return INTERVAL_AFTER_FAILURE;
        }
    }
}
