package dev.triumvir.quarkus.deployment;

import dev.triumvir.quarkus.internal.Meters;
import dev.triumvir.quarkus.internal.Pools;
import dev.triumvir.quarkus.internal.StartCheck;
import dev.triumvir.quarkus.internal.TriumvirRecorder;
import dev.triumvir.xa.Triumvir;
import io.quarkus.agroal.runtime.DataSourcesJdbcBuildTimeConfig;
import io.quarkus.agroal.runtime.TransactionIntegration;
import io.quarkus.agroal.spi.JdbcDataSourceBuildItem;
import io.quarkus.arc.deployment.AdditionalBeanBuildItem;
import io.quarkus.arc.deployment.SyntheticBeanBuildItem;
import io.quarkus.bootstrap.classloading.QuarkusClassLoader;
import io.quarkus.deployment.Capabilities;
import io.quarkus.deployment.Capability;
import io.quarkus.deployment.annotations.BuildProducer;
import io.quarkus.deployment.annotations.BuildStep;
import io.quarkus.deployment.annotations.Consume;
import io.quarkus.deployment.annotations.ExecutionTime;
import io.quarkus.deployment.annotations.Record;
import io.quarkus.deployment.builditem.BytecodeTransformerBuildItem;
import io.quarkus.deployment.builditem.FeatureBuildItem;
import io.quarkus.deployment.builditem.ShutdownContextBuildItem;
import io.quarkus.deployment.logging.LogCleanupFilterBuildItem;
import io.quarkus.deployment.metrics.MetricsFactoryConsumerBuildItem;
import io.quarkus.narayana.jta.deployment.NarayanaInitBuildItem;
import io.quarkus.runtime.RuntimeValue;
import io.quarkus.smallrye.health.deployment.spi.HealthBuildItem;
import jakarta.inject.Singleton;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** The build steps of the extension. */
public final class TriumvirProcessor {
    /** Classes that need another extension are only named here, because loading them would fail without it. */
    private static final String INTERNAL = Pools.class.getPackageName() + ".";

    @BuildStep
    FeatureBuildItem feature() {
        return new FeatureBuildItem("triumvir");
    }

    /** No pool or transaction exists before this step has run, because the beans for the run time wait for it. */
    @BuildStep
    @Record(ExecutionTime.RUNTIME_INIT)
    @Consume(NarayanaInitBuildItem.class)
    void start(
            TriumvirRecorder recorder,
            List<JdbcDataSourceBuildItem> dataSources,
            DataSourcesJdbcBuildTimeConfig config,
            ShutdownContextBuildItem shutdown,
            BuildProducer<SyntheticBeanBuildItem> beans,
            BuildProducer<MetricsFactoryConsumerBuildItem> metrics) {
        Map<String, TransactionIntegration> modes = new HashMap<>();
        for (JdbcDataSourceBuildItem source : dataSources) {
            modes.put(source.getName(), config.dataSources().get(source.getName()).jdbc().transactions());
        }
        RuntimeValue<Meters> meters = recorder.meters();
        RuntimeValue<Triumvir> triumvir = recorder.start(meters, shutdown);
        beans.produce(singleton(Triumvir.class, triumvir));
        beans.produce(singleton(Pools.class, recorder.pools(triumvir, modes)));
        metrics.produce(new MetricsFactoryConsumerBuildItem(recorder.bind(meters, triumvir)));
    }

    @BuildStep
    BytecodeTransformerBuildItem adaptPools() {
        return new BytecodeTransformerBuildItem(PoolHook.TARGET, (name, next) -> new PoolHook(next));
    }

    /** Quarkus advises to enable Narayana's recovery for each XA data source. */
    @BuildStep
    LogCleanupFilterBuildItem dropAdviceOnRecovery() {
        return new LogCleanupFilterBuildItem(PoolHook.TARGET, "Datasource {0} enables XA but transaction recovery");
    }

    @BuildStep
    AdditionalBeanBuildItem startCheck(Capabilities capabilities) {
        var beans = AdditionalBeanBuildItem.builder().addBeanClass(StartCheck.class);
        if (capabilities.isPresent(Capability.HIBERNATE_ORM)) {
            beans.addBeanClass(INTERNAL + "HibernateRules").addBeanClass(INTERNAL + "GuardedTenants");
        }
        if (QuarkusClassLoader.isClassPresentAtRuntime("io.quarkus.reactive.datasource.ReactiveDataSource")) {
            beans.addBeanClass(INTERNAL + "ReactiveRules");
        }
        return beans.build();
    }

    /** Has an effect only with SmallRye Health. */
    @BuildStep
    HealthBuildItem readiness() {
        return new HealthBuildItem(INTERNAL + "ReadinessCheck", true);
    }

    private static <T> SyntheticBeanBuildItem singleton(Class<T> type, RuntimeValue<T> value) {
        return SyntheticBeanBuildItem.configure(type)
                .scope(Singleton.class)
                .runtimeValue(value)
                .setRuntimeInit()
                .unremovable()
                .done();
    }
}
