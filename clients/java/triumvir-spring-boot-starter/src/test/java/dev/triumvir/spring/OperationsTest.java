package dev.triumvir.spring;

import static dev.triumvir.spring.Servers.having;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.catchThrowable;

import brave.Tracing;
import brave.handler.SpanHandler;
import dev.triumvir.junit.LocalCluster;
import dev.triumvir.junit.Node;
import dev.triumvir.junit.internal.Await;
import dev.triumvir.xa.Triumvir;
import dev.triumvir.xa.TriumvirException;
import io.micrometer.core.instrument.Counter;
import io.micrometer.tracing.ScopedSpan;
import io.micrometer.tracing.Tracer;
import io.micrometer.tracing.brave.bridge.BraveCurrentTraceContext;
import io.micrometer.tracing.brave.bridge.BraveTracer;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.util.ArrayList;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.jms.core.JmsTemplate;
import org.springframework.transaction.HeuristicCompletionException;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Health, metrics, traces, and a cluster that does not answer. */
class OperationsTest {
    static class Traces {
        @Bean
        Tracing tracing() {
            return Tracing.newBuilder().addSpanHandler(new SpanHandler() {}).build();
        }

        @Bean
        Tracer tracer(Tracing tracing) {
            return new BraveTracer(tracing.tracer(), new BraveCurrentTraceContext(tracing.currentTraceContext()));
        }
    }

    @Test
    void aCommitShowsInTheTraceAndTheMetrics() {
        try (Shop shop = Shop.builder()
                .with(Traces.class)
                .set("triumvir.datasources.stock.max-pool-size", 7)
                .start()) {
            ScopedSpan span = shop.context.getBean(Tracer.class).startScopedSpan("request");
            shop.transactions.required(() -> shop.place(Servers.nextNumber()));
            span.end();
            Await.until("the cluster's spans", () -> Servers.TRACES.stream()
                    .anyMatch(sent -> sent.contains(span.context().traceId())
                            && sent.contains(span.context().spanId())));

            assertThat(completions(shop, "committed", "2")).isOne();
            assertThat(completions(shop, "committed", "1")).isZero();
            assertThat(shop.meters().get("jdbc.connections.max").tag("name", "stock").gauge().value())
                    .isEqualTo(7);
            Await.until("health", () -> shop.health("status.code").equals("UP"));
            assertThat(shop.health("details['resources'].toString()")).asString().contains("db@", "stock@");
        }
    }

    @Test
    void whileTheClusterIsSilentOneDatabaseCommitsAndTwoAreUnknown() throws Exception {
        int alone = Servers.nextNumber();
        int number = Servers.nextNumber();
        try (LocalCluster cluster = LocalCluster.builder().build().start();
                Shop shop = Shop.builder()
                        .unset("triumvir.tls")
                        .set("triumvir.replicas", cluster.replicas())
                        .set("triumvir.commit-timeout", "1s")
                        .set("spring.transaction.rollback-on-commit-failure", true)
                        .set("triumvir.recovery.delay", "200ms")
                        .set("triumvir.recovery.scan-interval", "200ms")
                        .start()) {
            UnknownOutcomeException unknown = loseTheAnswer(shop, cluster.replica(1), number);
            String id = unknown.transactionId().orElseThrow();
            assertThat(unknown).hasMessageContaining(id);
            assertThat(unknown.getOutcomeState()).isEqualTo(HeuristicCompletionException.STATE_UNKNOWN);
            assertThat(completions(shop, "unknown", "2")).isOne();

            Await.until("bad health", () -> shop.health("status.code").equals("DOWN"));
            assertThat(shop.meters().get("triumvir.xa.healthy").gauge().value()).isZero();
            shop.transactions.required(() -> shop.orders.update("insert into orders values (?)", alone));
            assertThat(having(alone)).containsExactly("orders");

            cluster.replica(1).resume();
            Await.until("recovery", () -> recovered(shop) == 2);
            // On a starved machine, the question can take more than its second.
            Await.until("the outcome that the rows show", () -> switch (shop.triumvir().abort(id)) {
                case COMMITTED -> having(number).size() == 2;
                case ROLLED_BACK -> having(number).isEmpty();
                case UNKNOWN -> false;
            });
            assertThat(Servers.orders().prepared("orders")).isEmpty();
            assertThat(Servers.stock().prepared("stock")).isEmpty();
            Await.until("health", () -> shop.health("status.code").equals("UP"));
        }
    }

    /** On a starved machine, the silence can be noticed before the first prepare. That is a rollback. */
    private static UnknownOutcomeException loseTheAnswer(Shop shop, Node replica, int number) {
        while (true) {
            List<Object> told = new ArrayList<>();
            Throwable error = catchThrowable(() -> shop.transactions.required(() -> {
                shop.place(number);
                TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                    @Override
                    public void afterCommit() {
                        told.add("afterCommit");
                    }

                    @Override
                    public void afterCompletion(int status) {
                        told.add(status);
                    }
                });
                replica.pause();
            }));
            if (error instanceof UnknownOutcomeException unknown) {
                assertThat(told).containsExactly(TransactionSynchronization.STATUS_UNKNOWN);
                return unknown;
            }
            assertThat(error).isInstanceOf(UnexpectedRollbackException.class);
            replica.resume();
            Await.until("health", () -> shop.triumvir().status().isHealthy());
        }
    }

    private static long completions(Shop shop, String outcome, String phases) {
        return shop.meters()
                .get("triumvir.xa.completions")
                .tags("outcome", outcome, "phases", phases)
                .timer()
                .count();
    }

    private static double recovered(Shop shop) {
        return shop.meters().find("triumvir.xa.recovered").counters().stream()
                .mapToDouble(Counter::count)
                .sum();
    }

    @Test
    void aSenderHearsWhyTheClusterIsSilent() throws IOException {
        try (ServerSocket silent = new ServerSocket(0, 50, InetAddress.getLoopbackAddress());
                ConfigurableApplicationContext context = Shop.builder()
                        .with(Shop.Library.CLASSIC)
                        .set("spring.activemq.broker-url", Servers.classic().url())
                        .set("triumvir.replicas", "127.0.0.1:" + silent.getLocalPort())
                        .set("triumvir.commit-timeout", "1s")
                        .run()) {
            Triumvir triumvir = context.getBean(Triumvir.class);
            Await.until("the hint", () -> triumvir.status().clusterError().orElse("").contains("HTTP ports"));
            Throwable error = catchThrowable(() -> context.getBean(Shop.Transactions.class)
                    .required(() -> context.getBean(JmsTemplate.class).convertAndSend("never", "sent")));
            TriumvirException reason = TriumvirException.find(error).orElseThrow();
            assertThat(reason).hasMessageContaining("must be the HTTP ports");
            assertThat(reason.isTransient()).isTrue();
        }
    }
}
