package dev.triumvir.xa.internal.cluster;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.assertThat;

import dev.triumvir.xa.Shared;
import java.io.IOException;
import java.io.InputStream;
import java.net.URI;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;

/** Pins the sentences of released replicas. */
class ReleasedTest {
    private static String reason(String detail) {
        return Released.reason(new Json(Map.of("code", "TV0012", "detail", detail)));
    }

    @Test
    void aSentenceCountsOnlyWithoutAReason() {
        assertThat(reason("unknown field `worker`, expected `steps`")).isEqualTo("unknown-field");
        assertThat(reason("unknown variant `local`, expected one of `step`, `call`")).isEqualTo("unknown-variant");
        assertThat(reason("GET /v1/schedules/order does not exist")).isEqualTo("unknown-path");
        assertThat(reason("the key is empty")).isNull();
        assertThat(Released.reason(new Json(Map.of("reason", "newer", "detail", "unknown field")))).isEqualTo("newer");
    }

    @Test
    void theLevelFollowsFromTheFields() {
        assertThat(Released.level(Json.EMPTY)).isEqualTo(7);
        assertThat(Released.level(new Json(Map.of("lease_millis", 2000)))).isEqualTo(8);
        assertThat(Released.level(new Json(Map.of("lease_millis", 2000, "visit", 1)))).isEqualTo(9);
        assertThat(Released.level(new Json(Map.of("visit", 1, "feature_level", 8)))).isEqualTo(8);
    }

    @Test
    void theSentenceOfAnEffectSurvivesTheCut() {
        for (String letter : List.of("x", "\u20ac", "\ud83d\ude00")) {
            String fatal = (String) Released.tookEffectStep("x" + letter.repeat(2000)).get("fatal");

            assertThat(fatal).endsWith(letter + ". The step itself has taken effect");
            assertThat(fatal.getBytes(UTF_8)).hasSizeLessThanOrEqualTo(1024);
            assertThat(Released.tookEffect(new Json(Map.of("stuck", fatal)))).isTrue();
        }
        assertThat(Released.tookEffect(new Json(Map.of("stuck", "a unique violation")))).isFalse();
    }

    @Test
    void theCopyOfTheSqlIsThatOfTheCluster() throws IOException {
        URI markers = URI.create("http://" + Shared.cluster().replicas() + "/v1/markers");
        try (InputStream answer = markers.toURL().openStream()) {
            assertThat(Released.markers()).isEqualTo(Json.parse(answer.readAllBytes()));
        }
    }
}
