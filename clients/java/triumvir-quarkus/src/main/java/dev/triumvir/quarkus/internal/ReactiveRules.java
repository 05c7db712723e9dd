package dev.triumvir.quarkus.internal;

import io.quarkus.arc.InjectableBean;
import io.quarkus.datasource.common.runtime.DataSourceUtil;
import io.quarkus.reactive.datasource.ReactiveDataSource;
import io.vertx.sqlclient.Pool;
import jakarta.inject.Singleton;
import java.util.List;
import java.util.Optional;

/** A reactive SQL client knows nothing of JTA, so its data source must be listed. */
@Singleton
public final class ReactiveRules implements StartCheck.Rules {
    private final List<String> nonXa;

    ReactiveRules(TriumvirConfig config) {
        nonXa = config.nonXaDatasources().orElse(List.of());
    }

    @Override
    public List<StartCheck.Rule<?>> rules() {
        return List.of(new StartCheck.Rule<>(Pool.class, (bean, pool) -> client(bean)));
    }

    private Optional<String> client(InjectableBean<?> bean) {
        String name = bean.getQualifiers().stream()
                .filter(ReactiveDataSource.class::isInstance)
                .map(qualifier -> ((ReactiveDataSource) qualifier).value())
                .findAny()
                .orElse(DataSourceUtil.DEFAULT_DATASOURCE_NAME);
        return nonXa.contains(name)
                ? Optional.empty()
                : Optional.of("The data source " + name + " has a reactive client, whose work no rollback undoes. Use"
                        + " JDBC instead. If the client never writes in a transaction, add " + name
                        + " to quarkus.triumvir.non-xa-datasources.");
    }
}
