package dev.triumvir.xa.internal.saga;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.triumvir.xa.SagaException;
import dev.triumvir.xa.internal.cluster.Json;
import dev.triumvir.xa.internal.cluster.SagaCalls;
import dev.triumvir.xa.internal.commit.Coordinator;
import dev.triumvir.xa.internal.support.Log;
import java.nio.ByteBuffer;
import java.nio.CharBuffer;
import java.nio.charset.CodingErrorAction;
import java.time.Duration;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.BooleanSupplier;

/** Asks the cluster for the attempts of one kind of saga. */
final class Claims {
    private static final int WORKER_BYTES_MAX = 128;
    private static final Duration NOTICE_INTERVAL = Duration.ofSeconds(30);

    private final SagaCalls calls;
    private final String kind;
    private final Map<?, ?> plan;
    private final String worker;
    private final Duration lease;
    /** The code with which claims fail, so that it is logged once. */
    private final AtomicReference<String> failure = new AtomicReference<>();

    private String notice = "";
    private long quietUntil = System.nanoTime();

    Claims(Coordinator coordinator, String kind, Map<?, ?> plan, Duration lease) {
        this.kind = kind;
        this.plan = plan;
        this.lease = lease;
        calls = coordinator.sagaCalls;
        var name = ByteBuffer.allocate(WORKER_BYTES_MAX);
        UTF_8.newEncoder()
                .onMalformedInput(CodingErrorAction.REPLACE)
                .encode(CharBuffer.wrap(coordinator.settings.instanceName()), name, true);
        worker = UTF_8.decode(name.flip()).toString();
    }

    /** The cluster's answer, which has no {@code id} if nothing is due. Empty after an error, which it logs. */
    Optional<Json> send(String text, BooleanSupplier isStopped) {
        // A claim that was accepted before a failure says nothing about its end.
        boolean wasFailing = failure.get() != null;
        Json answer;
        try {
            answer = calls.claim(kind, body(text), isStopped);
        } catch (SagaException e) {
            String code = e.code().orElse("");
            if (!code.equals(failure.getAndSet(code)) && !isStopped.getAsBoolean()) {
                Log.warn("the workers of " + kind + " cannot claim, and keep trying: " + e.getMessage());
            }
            return Optional.empty();
        }
        if (wasFailing && failure.getAndSet(null) != null) {
            Log.info("the workers of " + kind + " can claim again");
        }
        tell(answer.text("notice"));
        return Optional.of(answer);
    }

    /** The claim that goes with a commit. */
    Map<Object, Object> next(String text) {
        Map<Object, Object> next = body(text);
        next.put("kind", kind);
        return next;
    }

    private Map<Object, Object> body(String text) {
        var body = new LinkedHashMap<Object, Object>(plan);
        body.put("worker", worker);
        body.put("claim", text);
        body.put("lease_millis", lease.toMillis());
        return body;
    }

    private synchronized void tell(String latest) {
        if (latest.isEmpty()) {
            notice = latest;
        } else if (!latest.equals(notice) && System.nanoTime() - quietUntil >= 0) {
            notice = latest;
            quietUntil = System.nanoTime() + NOTICE_INTERVAL.toNanos();
            Log.warn("the plan of " + kind + ": " + Log.clean(latest));
        }
    }
}
