package dev.triumvir.quarkus.internal;

import dev.triumvir.xa.Listener;
import dev.triumvir.xa.Triumvir;
import io.quarkus.agroal.runtime.TransactionIntegration;
import io.quarkus.narayana.jta.runtime.TransactionManagerConfiguration;
import io.quarkus.runtime.RuntimeValue;
import io.quarkus.runtime.ShutdownContext;
import io.quarkus.runtime.annotations.Recorder;
import io.quarkus.runtime.configuration.ConfigurationException;
import io.quarkus.runtime.metrics.MetricsFactory;
import java.util.Map;
import java.util.function.Consumer;

/** Runs at each start of the application, which includes each reload in dev mode. */
@Recorder
public class TriumvirRecorder {
    private final RuntimeValue<TriumvirConfig> config;
    private final RuntimeValue<TransactionManagerConfiguration> narayana;

    public TriumvirRecorder(
            RuntimeValue<TriumvirConfig> config, RuntimeValue<TransactionManagerConfiguration> narayana) {
        this.config = config;
        this.narayana = narayana;
    }

    public RuntimeValue<Meters> meters() {
        return new RuntimeValue<>(new Meters());
    }

    public RuntimeValue<Triumvir> start(RuntimeValue<Meters> meters, ShutdownContext shutdown) {
        Narayana.configure(narayana.getValue());
        Triumvir triumvir = build(config.getValue(), meters.getValue());
        // Tasks run in reverse order: this one after the observers of ShutdownEvent, and before the pools close.
        shutdown.addShutdownTask(triumvir::drain);
        shutdown.addLastShutdownTask(triumvir::close);
        return new RuntimeValue<>(triumvir);
    }

    public RuntimeValue<Pools> pools(RuntimeValue<Triumvir> triumvir, Map<String, TransactionIntegration> modes) {
        return new RuntimeValue<>(new Pools(triumvir.getValue(), modes));
    }

    public Consumer<MetricsFactory> bind(RuntimeValue<Meters> meters, RuntimeValue<Triumvir> triumvir) {
        return factory -> meters.getValue().bind(factory, triumvir.getValue());
    }

    private static Triumvir build(TriumvirConfig config, Listener listener) {
        if (config.replicas().isEmpty()) {
            throw new ConfigurationException("quarkus.triumvir.replicas is not set. Set it to the HTTP addresses of all"
                    + " replicas. Those of `triumvir dev` are 127.0.0.1:7501,127.0.0.1:7502,127.0.0.1:7503.");
        }
        return Triumvir.builder()
                .replicas(config.replicas().get())
                .tls(config.tls().orElse(null))
                .tokenFile(config.tokenFile().orElse(null))
                .applicationName(config.applicationName())
                .instanceName(config.instanceName().orElse(null))
                .commitTimeout(config.commitTimeout())
                .recoveryDelay(config.recovery().delay())
                .scanInterval(config.recovery().scanInterval())
                .owedInterval(config.recovery().owedInterval())
                .enlister(Narayana::enlist)
                .listener(listener)
                .build();
    }
}
