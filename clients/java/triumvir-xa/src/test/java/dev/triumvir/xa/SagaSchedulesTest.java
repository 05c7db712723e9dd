package dev.triumvir.xa;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import dev.triumvir.junit.internal.Await;
import java.time.Duration;
import java.time.ZoneId;
import java.time.ZoneOffset;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Schedules, limits on concurrency and rate, and history. */
class SagaSchedulesTest extends SagaScenario {
    @Test
    void aScheduleStartsASagaForEachTime() {
        Set<String> started = ConcurrentHashMap.newKeySet();
        Saga saga = work(declare().call("only", attempt -> started.add(attempt.input() + " " + attempt.sagaKey())));
        ZoneId zone = ZoneId.of("Asia/Kolkata");
        saga.schedule("tick", "* * * * * *", zone, "pdf");
        saga.schedule("yearly", "0 0 1 1 *");

        assertThat(saga.schedules()).hasSize(2).anySatisfy(one -> {
            assertThat(one.name()).isEqualTo(kind() + "/tick");
            assertThat(one.cron()).isEqualTo("* * * * * *");
            assertThat(one.zone()).isEqualTo(zone);
            assertThat(one.input()).isEqualTo("pdf");
            assertThat(one.next()).isPresent();
        });
        saga.unschedule("yearly");
        Await.until("two times", () -> started.stream().filter(one -> one.matches("pdf tick@.*\\+05:30")).count() >= 2);
        saga.unschedule("tick");
        saga.unschedule("tick");
        assertThat(saga.schedules()).isEmpty();
        assertThatThrownBy(() -> saga.schedule("wrong", "at noon")).isInstanceOf(SagaException.class);
    }

    @Test
    void aScheduleSkipsTimesAndKeepsItsPause() {
        Saga saga = work(declare().waitFor("go"));
        var options = ScheduleOptions.in(ZoneOffset.UTC).withOverlap(Schedule.Overlap.SKIP).withCatchUp(LONG);
        saga.schedule("tick", "* * * * * *", options);
        Await.until("a time that is left out", () -> saga.schedules().get(0).leftOut().isPresent());
        saga.pauseSchedule("tick");
        saga.schedule("tick", "* * * * * *");

        Schedule paused = saga.schedules().get(0);
        assertThat(paused.isPaused()).isTrue();
        assertThat(paused.overlap()).isEqualTo(Schedule.Overlap.SKIP);
        assertThat(paused.catchUp()).contains(LONG);
        String last = paused.last().orElseThrow();
        assertThat(saga.search("tick", 10)).map(SagaStatus::name).containsExactly(last);
        saga.signal(last.substring(last.indexOf('/') + 1), "go", null);
        saga.resumeSchedule("tick");
        Await.until("the next saga", () -> saga.search("tick", 10).size() == 2);
        saga.unschedule("tick");
        assertThatThrownBy(() -> saga.pauseSchedule("tick")).isInstanceOf(SagaException.class);
        assertThatThrownBy(() -> saga.schedule("tick", "* * * * *", options.withCatchUp(Duration.ZERO)))
                .isInstanceOf(SagaException.class);
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void attemptsTakeTurns(boolean isTotal) throws Exception {
        var running = new AtomicInteger();
        var most = new AtomicInteger();
        SagaBuilder plan = declare()
                .call("only", attempt -> {
                    most.accumulateAndGet(running.incrementAndGet(), Math::max);
                    Thread.sleep(30);
                    running.decrementAndGet();
                })
                .timeout(LONG);

        runAll(isTotal ? plan.totalAtOnce(1) : plan.atOnce(1), List.of("a", "b", "c", "d"));
        assertThat(most).hasValue(1);
    }

    @Test
    void aRateSpreadsTheAttempts() throws Exception {
        List<Long> began = new CopyOnWriteArrayList<>();
        Gateway gateway = gateway();
        SagaBuilder plan = declare(gateway).call("only", attempt -> began.add(attempt.now().toEpochMilli()));

        runAll(plan.perSecond(1).totalPerSecond(5), List.of("a", "b"));
        assertThat(began.get(began.size() - 1) - began.get(0)).isGreaterThan(500);
        assertThat(body(gateway.requests(kind()).get(0)).number("per_second")).isEqualTo(5);
    }

    @Test
    void theEndOfASagaStartsItsHistory() throws Exception {
        var stored = new CompletableFuture<List<Object>>();
        work(triumvir.saga("archive" + number).call("store", attempt -> {
            stored.complete(List.of(attempt.input("name"), attempt.input("state"), attempt.input("results")));
        }));
        run(work(declare().history("archive" + number).call("only", attempt -> attempt.setResult(7))), "1");

        Await.until("the history", stored::isDone);
        assertThat(stored.get()).containsExactly(kind() + "/1", "done", Map.of("only", 7));
    }

    @Test
    void aWrongDeclarationFailsAtOnce() {
        assertThatThrownBy(() -> declare().atOnce(1)).hasMessageContaining("must follow a step or a call");
        assertThatThrownBy(() -> declare().totalPerSecond(0)).hasMessageContaining("between 1 and 100000");
        assertThatThrownBy(() -> declare().history(kind())).hasMessageContaining("its own history");
        assertThatThrownBy(() -> declare().build().unschedule("../a")).hasMessageContaining("name of a schedule");
    }

    private static void runAll(SagaBuilder plan, List<String> keys) throws Exception {
        Saga saga = plan.build();
        keys.forEach(key -> saga.start(key, null));
        saga.work(SagaScenario::transactStep);
        for (String key : keys) {
            saga.await(key, LONG);
        }
    }
}
