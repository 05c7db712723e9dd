package dev.triumvir.xa;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.triumvir.junit.internal.Await;
import dev.triumvir.xa.internal.cluster.Json;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.logging.Handler;
import java.util.logging.LogRecord;
import java.util.logging.Logger;

/** What the tests of sagas have in common: an instance, and a kind that no other test uses. */
abstract class SagaScenario extends Scenario {
    static final Duration LONG = Duration.ofMinutes(3);
    static final Duration INSTANT = Duration.ofMillis(1);
    static final Saga.Action NOTHING = attempt -> {};

    private static final Logger LOGGER = Logger.getLogger("dev.triumvir.xa");

    final Triumvir triumvir = start(owner());

    /** As in the Javadoc of {@link Transactor}. */
    static void transactStep(int seconds, Runnable step) throws Exception {
        try {
            MANAGER.setTransactionTimeout(seconds);
            MANAGER.begin();
            step.run();
            MANAGER.commit();
        } finally {
            if (MANAGER.getTransaction() != null) {
                MANAGER.rollback();
            }
        }
    }

    final String kind() {
        return "order" + number;
    }

    /** No slow machine loses its leases. */
    final SagaBuilder declare() {
        return triumvir.saga(kind()).lease(LONG);
    }

    /** The same for an instance behind a gateway. */
    final SagaBuilder declare(Gateway gateway) {
        return start(owner(gateway.address())).saga(kind()).lease(LONG);
    }

    static Saga work(SagaBuilder declared) {
        Saga saga = declared.build();
        saga.work(SagaScenario::transactStep);
        return saga;
    }

    static SagaStatus run(Saga saga, String key) throws Exception {
        saga.start(key, null);
        return saga.await(key, LONG);
    }

    static void awaitStep(Saga saga, String key, String step) {
        Await.until(step, () -> saga.find(key).flatMap(SagaStatus::step).equals(Optional.of(step)));
    }

    static SagaStatus awaitStuck(Saga saga, String key) {
        Await.until(key + " to be stuck", () -> saga.find(key).orElseThrow().state() == SagaStatus.State.STUCK);
        return saga.find(key).orElseThrow();
    }

    static void awaitError(Saga saga, String key, String part) {
        Await.until(part, () -> saga.find(key).orElseThrow().failed().stream()
                .anyMatch(one -> one.error().contains(part)));
    }

    static Json body(Gateway.Request request) {
        return Json.parse(request.body().getBytes(UTF_8));
    }

    /** It opens at the end of the test, if not before. */
    final CountDownLatch gate() {
        var gate = new CountDownLatch(1);
        closing(gate::countDown);
        return gate;
    }

    /** What the library logs about this test's kind from now on. */
    final List<LogRecord> logged() {
        List<LogRecord> records = new CopyOnWriteArrayList<>();
        var handler = new Handler() {
            @Override
            public void publish(LogRecord record) {
                if (record.getMessage().matches("(?s).*\\b" + kind() + "\\b.*")) {
                    records.add(record);
                }
            }

            @Override
            public void flush() {}

            @Override
            public void close() {
                LOGGER.removeHandler(this);
            }
        };
        LOGGER.addHandler(handler);
        closing(handler::close);
        return records;
    }
}
