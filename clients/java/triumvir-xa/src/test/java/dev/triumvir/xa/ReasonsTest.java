package dev.triumvir.xa;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import java.util.Map;
import org.junit.jupiter.api.Test;

/** Errors have the cluster's word for a refusal. */
class ReasonsTest extends SagaScenario {
    @Test
    void aRefusedStartHasItsReason() throws Exception {
        Saga saga = work(declare().call("only", NOTHING));
        run(saga, "1");

        assertThatThrownBy(() -> saga.start("1", "another input"))
                .isInstanceOfSatisfying(SagaException.class, e -> assertThat(e.reason()).contains("other-input"));
    }

    @Test
    void aRefusedCommitHasItsReason() throws Exception {
        Told told = transact(() -> triumvir.add("store", Map.of("colour", "red")));

        assertThat(told.reason().reason()).contains("aborted");
    }
}
