package dev.triumvir.quarkus.app;

import dev.triumvir.xa.Outcome;
import dev.triumvir.xa.Triumvir;
import dev.triumvir.xa.TriumvirException;
import io.micrometer.core.instrument.MeterRegistry;
import io.micrometer.core.instrument.simple.SimpleMeterRegistry;
import io.quarkus.runtime.ShutdownEvent;
import io.vertx.ext.web.Router;
import io.vertx.ext.web.RoutingContext;
import jakarta.enterprise.event.Observes;
import jakarta.enterprise.inject.Produces;
import jakarta.inject.Singleton;
import java.io.PrintWriter;
import java.io.StringWriter;
import java.util.List;
import java.util.function.Function;

/** The requests of the tests. Each order also prints what it was told, as {@code ## OUTCOME ATTEMPT}. */
@Singleton
class Routes {
    private final SimpleMeterRegistry meters = new SimpleMeterRegistry();

    @Produces
    @Singleton
    MeterRegistry registry() {
        return meters;
    }

    void add(@Observes Router router, Orders orders, Transfers transfers, Triumvir triumvir) {
        get(router, "/order/:attempt/:actions", call -> order(orders, call));
        get(router, "/transfer/:from/:to", call -> transfers.retry(call.pathParam("from"), call.pathParam("to")));
        get(router, "/abort", call -> triumvir.abort(call.queryParams().get("id")).name());
        get(router, "/meters", call -> meters.getMetersAsString());
    }

    void stop(@Observes ShutdownEvent event) {
        Steps.shutDown();
    }

    private static void get(Router router, String path, Function<RoutingContext, String> answer) {
        router.get(path).blockingHandler(call -> call.end(answer.apply(call)), false);
    }

    private static String order(Orders orders, RoutingContext call) {
        String attempt = call.pathParam("attempt");
        Steps.begin(attempt);
        try {
            orders.place(attempt, List.of(call.pathParam("actions").split(",", -1)));
            System.out.println("## committed " + attempt);
            return "committed";
        } catch (Exception e) {
            var unknown = TriumvirException.find(e).filter(reason -> reason.outcome() == Outcome.UNKNOWN);
            System.out.println((unknown.isPresent() ? "## unknown " : "## rolled-back ") + attempt);
            unknown.flatMap(TriumvirException::transactionId)
                    .ifPresent(id -> System.out.println("## id " + attempt + " " + id));
            var trace = new StringWriter();
            e.printStackTrace(new PrintWriter(trace));
            return trace.toString();
        }
    }
}
