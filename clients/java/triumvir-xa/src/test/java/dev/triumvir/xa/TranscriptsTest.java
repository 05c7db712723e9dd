package dev.triumvir.xa;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.assertThat;

import dev.triumvir.junit.internal.Await;
import dev.triumvir.xa.internal.cluster.Json;
import dev.triumvir.xa.internal.support.Log;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.Named;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;

/** Runs the transcripts for workers that all packages share. The file explains itself. */
class TranscriptsTest extends Scenario {
    private static final Json SHARED = read();
    private static final String CLUSTER = "{\"id\": \"0123456789abcdef\", \"time_millis\": 1}";

    private final List<String> ran = new CopyOnWriteArrayList<>();
    private final List<String> faults = new CopyOnWriteArrayList<>();
    private final Map<List<Object>, String> earlier = new HashMap<>();
    private final Map<Object, Object> variables = new HashMap<>();
    private final AtomicInteger happened = new AtomicInteger();
    private Json given;

    /** Each case has its own replica, so all can have the same ids. */
    private static Json read() {
        try {
            String text = Files.readString(Path.of("../../workers.json"));
            return Json.parse(text.replace("$ID", "01a3185c-5000-7000-8000-00000000000").getBytes(UTF_8));
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    static Stream<Named<Json>> cases() {
        return SHARED.objects("cases").stream().map(one -> Named.of(one.text("name"), one));
    }

    @ParameterizedTest
    @MethodSource("cases")
    void theWorkerFollowsTheTranscript(Json transcript) throws IOException {
        given = transcript;
        Gateway replica = closing(new Gateway(null));
        replica.on("cluster", request -> new Gateway.Answer(200, CLUSTER));
        replica.on("*", this::answer);
        SagaWorkers workers = start(owner(replica.address()))
                .saga("order")
                .threads(1)
                .call("charge", function("charge"))
                .undo(function("refund"))
                .call("ship", function("ship"))
                .build()
                .work(SagaScenario::transactStep);
        Await.until("the last exchange", () -> !faults.isEmpty() || happened.get() == given.list("exchanges").size());
        workers.close();

        assertThat(faults).isEmpty();
        assertThat(ran.toArray()).containsExactlyInAnyOrder(given.object("functions").fields().keySet().toArray());
    }

    private Saga.Action function(String name) {
        return attempt -> {
            ran.add(name);
            for (Object action : given.object("functions").list(name)) {
                act(attempt, (List<?>) action);
            }
        };
    }

    private void act(Attempt attempt, List<?> action) throws Exception {
        Object argument = action.size() > 1 ? action.get(1) : null;
        switch ((String) action.get(0)) {
            case "return" -> attempt.setResult(argument);
            case "return-letters" -> attempt.setResult("x".repeat((Integer) argument));
            case "echo" -> attempt.setResult(
                    Map.of("key", attempt.idempotencyKey(), "input", attempt.input(), "progress", attempt.progress()));
            case "refuse" -> throw new StepRefusedException((String) argument);
            case "raise" -> throw new IOException("the disk is full");
            case "later" -> {
                Duration delay = Duration.ofMillis((Integer) argument);
                throw action.size() > 2 ? new LaterException(delay, action.get(2)) : new LaterException(delay);
            }
            case "heartbeat" -> attempt.heartbeat(argument);
            case "heartbeat-and-go-on" -> Log.quietly(() -> attempt.heartbeat(argument));
            case "until-stopped" -> {
                while (true) {
                    attempt.heartbeat();
                    Thread.sleep(20);
                }
            }
            case "sleep" -> Thread.sleep((Integer) argument);
            case "await" -> Await.until("the exchanges", () -> happened.get() >= (Integer) argument);
            default -> faults.add("unknown action " + action);
        }
    }

    private Gateway.Answer answer(Gateway.Request request) throws InterruptedException {
        var body = new HashMap<Object, Object>(SagaScenario.body(request).fields());
        if (request.path().startsWith("/v1/transactions/")) {
            body.put("id", request.path().split("/", -1)[3]);
        }
        String name = choose(request.call().equals("order") ? "claim" : request.call(), body);
        Thread.sleep(name.equals("no-work") ? 50 : 0);
        Json answer = SHARED.object("answers").object(name);
        String text = new String(Json.write(answer.object("body").fields()), UTF_8);
        return new Gateway.Answer((int) answer.number("status"), text);
    }

    private synchronized String choose(String kind, Map<Object, Object> body) {
        List<Json> exchanges = given.objects("exchanges");
        for (int next = happened.get(); next < exchanges.size(); next++) {
            Json exchange = exchanges.get(next);
            var bound = new HashMap<>(variables);
            if (exchange.is("request", kind) && matches(exchange.object("has").fields(), body, bound)) {
                variables.putAll(bound);
                earlier.put(List.of(kind, body), exchange.text("answer"));
                happened.set(next + 1);
                return exchange.text("answer");
            } else if (!exchange.is("optional", true)) {
                break;
            }
        }
        String idle = Map.of("claim", "no-work", "renew", "renewed", "heartbeat", "alive").get(kind);
        String name = earlier.getOrDefault(List.of(kind, body), body.containsKey("progress") ? null : idle);
        if (name == null) {
            faults.add(kind + " " + body + " after " + happened + " exchanges");
        }
        return name == null ? "conflict" : name;
    }

    private static boolean matches(Object pattern, Object value, Map<Object, Object> bound) {
        if (pattern instanceof Map<?, ?> fields && value instanceof Map<?, ?> sent) {
            return fields.keySet().stream().allMatch(name -> Objects.equals(fields.get(name), "$absent")
                    ? !sent.containsKey(name)
                    : matches(fields.get(name), sent.get(name), bound));
        } else if (pattern instanceof List<?> items && value instanceof List<?> sent) {
            return items.size() == sent.size()
                    && IntStream.range(0, items.size()).allMatch(i -> matches(items.get(i), sent.get(i), bound));
        } else if (pattern instanceof String text && text.startsWith("*") && value instanceof String sent) {
            return !sent.isEmpty() && sent.endsWith(text.substring(1));
        } else if (pattern instanceof String text && text.startsWith("$") && value instanceof String) {
            if (!bound.containsValue(value)) {
                bound.putIfAbsent(text, value);
            }
            return value.equals(bound.get(text));
        }
        return Objects.equals(pattern, value);
    }
}
