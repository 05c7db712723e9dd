package dev.triumvir.spring;

import static org.assertj.core.api.Assertions.assertThat;

import dev.triumvir.servers.MariaDb;
import dev.triumvir.xa.Saga;
import dev.triumvir.xa.SagaStatus;
import dev.triumvir.xa.Triumvir;
import io.micrometer.tracing.ScopedSpan;
import io.micrometer.tracing.TraceContext;
import io.micrometer.tracing.Tracer;
import java.time.Duration;
import java.util.List;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.JdbcTemplate;

/** Sagas in an application with Micrometer Tracing, and in one with Galera. */
class SagaSurroundingsTest {
    private static final Duration LONG = Duration.ofMinutes(3);

    static class Traced {
        @Bean
        Saga saga(Triumvir triumvir, Tracer tracer) {
            return triumvir.saga("traced")
                    .call("look", call -> {
                        TraceContext context = tracer.currentSpan().context();
                        call.setResult(List.of(context.traceId(), context.parentId(), context.sampled()));
                    })
                    .build();
        }
    }

    static class OnGalera {
        @Bean
        Saga saga(Triumvir triumvir, @Qualifier("stock") DataSource stock) {
            return triumvir.saga("galera")
                    .lease(LONG)
                    .local("take", stock, step -> {
                        new JdbcTemplate(stock).update("insert into stock values (?)", step.failures());
                        if (step.failures() == 0) {
                            throw new Shop.Cancelled();
                        }
                    })
                    .timeout(LONG)
                    .build();
        }
    }

    @Test
    void aStepRunsBelowTheSpanOfItsStart() throws Exception {
        try (Shop shop = Shop.builder().with(OperationsTest.Traces.class).with(Traced.class).start()) {
            Saga saga = shop.context.getBean(Saga.class);
            ScopedSpan span = shop.context.getBean(Tracer.class).startScopedSpan("request");
            saga.start("1", null);
            span.end();

            assertThat(saga.await("1", LONG).results())
                    .containsEntry("look", List.of(span.context().traceId(), span.context().spanId(), true));
        }
    }

    @Test
    void aLocalStepCommitsOnGalera() throws Exception {
        try (MariaDb galera = MariaDb.startGalera()) {
            galera.create("stock");
            galera.execute("stock", "create table stock (n int primary key)");
            try (Shop shop = Shop.builder()
                    .set("triumvir.datasources.stock.url", galera.url("stock"))
                    .set("triumvir.datasources.stock.username", galera.user())
                    .with(OnGalera.class)
                    .start()) {
                Saga saga = shop.context.getBean(Saga.class);
                saga.start("1", null);

                assertThat(saga.await("1", LONG).state()).isEqualTo(SagaStatus.State.DONE);
                shop.stock.update("insert into stock values (7)");
                assertThat(galera.query("stock", "select n from stock order by n")).containsExactly("1", "7");
            }
        }
    }
}
