package dev.triumvir.spring.internal.guard;

import dev.triumvir.spring.internal.pools.DataSourcePool;
import jakarta.persistence.EntityManagerFactory;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.BooleanSupplier;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.springframework.util.ConcurrentReferenceHashMap;
import org.springframework.util.ConcurrentReferenceHashMap.ReferenceType;

/** A unit's properties have its data source, or else the URL for the provider's own pool. */
public final class PersistenceUnitKind implements Sources.Kind {
    private final Map<Object, Boolean> hasOnePool = new ConcurrentReferenceHashMap<>(16, ReferenceType.WEAK);
    private final Map<Object, Boolean> isGuarded = new ConcurrentReferenceHashMap<>(16, ReferenceType.WEAK);

    @Override
    public Class<?> type() {
        return EntityManagerFactory.class;
    }

    @Override
    public String advice() {
        return "Give the persistence unit a data source from spring.datasource or triumvir.datasources, and no "
                + "pool or URL of its own.";
    }

    /** A router or a connection provider can get other pools at any time. */
    @Override
    public boolean enlists(Object source) {
        return hasOnePool.computeIfAbsent(source, any -> {
            Map<String, Object> properties = properties(source);
            List<Object> pools = properties.values().stream().filter(DataSource.class::isInstance).toList();
            return providers(properties).findAny().isEmpty()
                    && !pools.isEmpty()
                    && pools.stream().allMatch(DataSourcePool.Handle.class::isInstance);
        });
    }

    @Override
    public List<Object> contents(Object source) {
        Map<String, Object> properties = properties(source);
        return Stream.concat(Stream.of(properties), providers(properties)).toList();
    }

    @Override
    public boolean passesOn(Object source) {
        return Stream.of("jakarta.persistence.jdbc.url", "hibernate.connection.url", "hibernate.hikari.jdbcUrl")
                .noneMatch(properties(source)::containsKey);
    }

    @Override
    public boolean leadsToXa(Object source) {
        return true;
    }

    @Override
    public boolean guardWithin(Object source, BooleanSupplier isOutsider) {
        Boolean known = isGuarded.get(source);
        if (known != null) {
            return known;
        }
        synchronized (isGuarded) {
            return isGuarded.computeIfAbsent(
                    source, any -> HibernateGuard.install((EntityManagerFactory) source, isOutsider));
        }
    }

    @Override
    public void bindEarly(Object source, Object holder, BooleanSupplier isOutsider) {
        guardWithin(source, isOutsider);
    }

    @Override
    public boolean guardBinding(Object source, Object holder, BooleanSupplier isOutsider) {
        return guardWithin(source, isOutsider);
    }

    @Override
    public boolean connectsLater() {
        return true;
    }

    private static Map<String, Object> properties(Object source) {
        EntityManagerFactory factory = (EntityManagerFactory) source;
        Map<String, Object> properties = new HashMap<>(factory.isOpen() ? factory.getProperties() : Map.of());
        // Beside the first, the second serves only work that is meant to stay outside, such as the schema.
        if (properties.get("jakarta.persistence.jtaDataSource") != null) {
            properties.keySet().removeIf(key -> key.endsWith(".nonJtaDataSource"));
        }
        return properties;
    }

    private static Stream<Object> providers(Map<String, Object> properties) {
        return Stream.of("hibernate.multi_tenant_connection_provider", "hibernate.connection.provider_class")
                .flatMap(key -> Stream.ofNullable(properties.get(key)))
                .map(Holdings::target);
    }
}
