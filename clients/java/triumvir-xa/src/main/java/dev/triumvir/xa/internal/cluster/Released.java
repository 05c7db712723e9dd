package dev.triumvir.xa.internal.cluster;

import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.util.Map;

/** Translates between today's fields and what the replicas below feature level 11 say. No other class reads prose. */
public final class Released {
    /** The cluster recognizes these words at the end of a reason, which it cuts after 1,024 bytes. */
    private static final String TOOK_EFFECT = ". The step itself has taken effect";

    private Released() {}

    /** The field {@code reason} of a problem, or null. */
    static String reason(Json problem) {
        String detail = problem.text("detail");
        if (problem.has("reason")) {
            return problem.text("reason");
        } else if (detail.contains("unknown field")) {
            return "unknown-field";
        } else if (detail.contains("unknown variant")) {
            return "unknown-variant";
        }
        return problem.is("code", SagaCalls.MALFORMED) && detail.endsWith(" does not exist") ? "unknown-path" : null;
    }

    /** The field {@code feature_level} of an attempt. */
    public static long level(Json attempt) {
        if (attempt.has("feature_level")) {
            return attempt.number("feature_level");
        }
        return attempt.number("visit") > 0 ? 9 : attempt.number("lease_millis") > 0 ? 8 : 7;
    }

    /** The object {@code step} of an abort, in place of one with {@code took_effect}. */
    public static Map<String, Object> tookEffectStep(String why) {
        return Map.of("fatal", why.replaceFirst("(?s)(.{240}).*", "$1") + TOOK_EFFECT);
    }

    /** The field {@code took_effect} of a saga. */
    public static boolean tookEffect(Json saga) {
        return saga.is("took_effect", true) || saga.text("stuck").endsWith(TOOK_EFFECT);
    }

    /** The answer to {@code GET /v1/markers}. */
    static Json markers() {
        try (InputStream copy = Released.class.getResourceAsStream("markers.json")) {
            return Json.parse(copy.readAllBytes());
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }
}
