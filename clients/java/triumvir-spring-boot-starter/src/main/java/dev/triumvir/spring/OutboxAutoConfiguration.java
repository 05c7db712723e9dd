package dev.triumvir.spring;

import dev.triumvir.spring.internal.observe.TraceParent;
import dev.triumvir.spring.internal.outbox.LocalTransactions;
import dev.triumvir.xa.Outbox;
import io.micrometer.tracing.Tracer;
import java.time.Instant;
import java.util.function.Supplier;
import javax.sql.DataSource;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.util.function.SingletonSupplier;

/** Provides the {@link Outbox} of the main data source, with or without JTA. */
@AutoConfiguration
@ConditionalOnClass(JdbcTemplate.class)
public final class OutboxAutoConfiguration {
    OutboxAutoConfiguration() {}

    /** A bean that is itself a supplier would be taken for a function of Spring Cloud. */
    record Traced(Supplier<String> parent) {}

    private record LazyWriter(Supplier<OutboxWriter> writer) implements Outbox.Writer {
        @Override
        public void write(Outbox.Row row) {
            writer.get().write(row);
        }

        @Override
        public void write(Outbox.Row row, Instant notBefore) {
            writer.get().write(row, notBefore);
        }
    }

    @Bean
    static LocalTransactions triumvirLocalTransactions() {
        return new LocalTransactions();
    }

    /** It looks for the data source only at a write, so an application that uses no outbox needs none. */
    @Bean
    @ConditionalOnMissingBean
    Outbox triumvirOutbox(ObjectProvider<DataSource> source, ObjectProvider<Traced> traced) {
        Supplier<OutboxWriter> writer = SingletonSupplier.of(() -> new OutboxWriter(source.getObject()));
        Outbox outbox = Outbox.to(new LazyWriter(writer));
        Traced tracing = traced.getIfAvailable();
        return tracing == null ? outbox : outbox.traced(tracing.parent());
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(Tracer.class)
    static class Tracing {
        @Bean
        Traced triumvirOutboxTraceParent(ObjectProvider<Tracer> tracer) {
            return new Traced(new TraceParent(SingletonSupplier.of(() -> tracer.getIfUnique(() -> Tracer.NOOP))));
        }
    }
}
