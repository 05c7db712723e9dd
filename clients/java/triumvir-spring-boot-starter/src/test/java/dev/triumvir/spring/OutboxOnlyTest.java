package dev.triumvir.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import com.zaxxer.hikari.HikariDataSource;
import dev.triumvir.xa.Outbox;
import dev.triumvir.xa.Saga;
import dev.triumvir.xa.Triumvir;
import jakarta.transaction.UserTransaction;
import java.util.Map;
import java.util.Optional;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.jdbc.XADataSourceWrapper;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.context.ApplicationContextInitializer;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.core.env.SystemEnvironmentPropertySource;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.datasource.lookup.IsolationLevelDataSourceRouter;
import org.springframework.transaction.PlatformTransactionManager;

/** The start of an application that names no cluster. */
@ExtendWith(OutputCaptureExtension.class)
class OutboxOnlyTest {
    private static final String ONLY_OUTBOX = "Triumvir provides only the outbox";
    private static final String DISTRIBUTED = "Triumvir runs distributed transactions";

    @Test
    void itNeedsNoSetting(CapturedOutput output) {
        try (ConfigurableApplicationContext context = logging(plain()).run()) {
            assertThat(context.getBean(DataSource.class)).isInstanceOf(HikariDataSource.class);
            assertThat(context.getBean(PlatformTransactionManager.class))
                    .isInstanceOf(DataSourceTransactionManager.class);
            assertThat(context.getBeanNamesForType(Outbox.class)).hasSize(1);
        }
        assertThat(output.getAll()).containsOnlyOnce(ONLY_OUTBOX).doesNotContain(DISTRIBUTED);
    }

    @Test
    void theLogNamesTheOtherModeToo(CapturedOutput output) {
        logging(Shop.builder()).run().close();
        assertThat(output.getAll()).containsOnlyOnce(DISTRIBUTED).doesNotContain(ONLY_OUTBOX);
    }

    @ParameterizedTest
    @CsvSource({
        "spring.jta.enabled, true",
        "spring.datasource.xa.properties.user, app",
        "triumvir.replicas, ''",
        "triumvir.pool.max-size, 5"
    })
    void aSettingOfDistributedTransactionsNeedsReplicas(String name, String value, CapturedOutput output) {
        isRefused(plain().set(name, value), output, "triumvir.replicas is not set");
    }

    @Test
    void aMisspeltSettingIsNamed(CapturedOutput output) {
        isRefused(plain().set("triumvir.replica", "127.0.0.1:1"), output, "Unknown settings: triumvir.replica");
    }

    @Test
    void ofTheEnvironmentOnlyTheStartersVariablesCount(CapturedOutput output) {
        plain().initializer(variable("TRIUMVIR_SERVICE_HOST")).run().close();
        isRefused(plain().initializer(variable("TRIUMVIR_INSTANCE_NAME")), output, "triumvir.replicas is not set");
    }

    record Injecting(Triumvir triumvir) {}

    record InjectingIfPresent(Optional<Triumvir> triumvir) {}

    record WithJta(UserTransaction transaction) {}

    record Wrapping(XADataSourceWrapper wrapper) {}

    static class WithSaga {
        @Bean
        Saga order(Triumvir triumvir) {
            return triumvir.saga("order").build();
        }
    }

    static class TwoDatabases {
        @Bean(defaultCandidate = false)
        DataSource stock() {
            return new DriverManagerDataSource(Servers.stock().url("stock"));
        }
    }

    static class Routing {
        @Bean
        DataSource router() {
            var source = new DriverManagerDataSource(Servers.orders().url("orders"), Servers.orders().user(), "");
            var router = new IsolationLevelDataSourceRouter();
            router.setTargetDataSources(Map.of());
            router.setDefaultTargetDataSource(source);
            return router;
        }
    }

    @ParameterizedTest
    @ValueSource(
            classes = {
                Injecting.class,
                InjectingIfPresent.class,
                WithJta.class,
                Wrapping.class,
                WithSaga.class,
                TwoDatabases.class,
                Routing.class
            })
    void aBeanOfDistributedTransactionsNeedsReplicas(Class<?> beans, CapturedOutput output) {
        isRefused(plain().with(beans), output, "triumvir.replicas is not set, but");
    }

    @Test
    void soDoesABroker(CapturedOutput output) {
        isRefused(plain().with(Shop.Library.CLASSIC), output, "has the type jakarta.jms.ConnectionFactory");
    }

    @Test
    void withoutJtaNothingIsChecked() {
        plain().with(TwoDatabases.class).set("spring.jta.enabled", false).run().close();
    }

    private static Shop.Builder plain() {
        return Shop.builder().unset("triumvir");
    }

    private static Shop.Builder logging(Shop.Builder builder) {
        return builder.set("logging.level.dev.triumvir.spring", "info");
    }

    private static ApplicationContextInitializer<ConfigurableApplicationContext> variable(String name) {
        var source = new SystemEnvironmentPropertySource("systemEnvironment", Map.of(name, "a"));
        return context -> context.getEnvironment().getPropertySources().replace(source.getName(), source);
    }

    private static void isRefused(Shop.Builder builder, CapturedOutput output, String message) {
        assertThatThrownBy(() -> builder.run().close()).hasStackTraceContaining(message);
        assertThat(output.getAll()).contains("APPLICATION FAILED TO START", message);
    }
}
