package dev.triumvir.xa;

import dev.triumvir.xa.internal.support.Proxies;
import java.lang.reflect.InvocationHandler;
import java.util.Map;
import org.hibernate.boot.spi.SessionFactoryOptions;
import org.hibernate.cache.cfg.spi.DomainDataRegionBuildingContext;
import org.hibernate.cache.cfg.spi.DomainDataRegionConfig;
import org.hibernate.cache.spi.support.DomainDataStorageAccess;
import org.hibernate.cache.spi.support.RegionFactoryTemplate;
import org.hibernate.cache.spi.support.StorageAccess;
import org.hibernate.engine.spi.SessionFactoryImplementor;

/** A second-level cache for Hibernate that keeps its entities in a map. */
@SuppressWarnings("serial")
final class MapRegions extends RegionFactoryTemplate {
    private final transient DomainDataStorageAccess storage;

    MapRegions(Map<Object, Object> entries) {
        InvocationHandler handler = (self, method, arguments) -> switch (method.getName()) {
            case "getFromCache" -> entries.get(arguments[0]);
            case "putIntoCache", "putFromLoad" -> entries.put(arguments[0], arguments[1]);
            default -> null;
        };
        storage = (DomainDataStorageAccess) Proxies.of("a map", handler, DomainDataStorageAccess.class);
    }

    @Override
    protected DomainDataStorageAccess createDomainDataStorageAccess(
            DomainDataRegionConfig region, DomainDataRegionBuildingContext context) {
        return storage;
    }

    @Override
    protected StorageAccess createQueryResultsRegionStorageAccess(String name, SessionFactoryImplementor factory) {
        throw new UnsupportedOperationException();
    }

    @Override
    protected StorageAccess createTimestampsRegionStorageAccess(String name, SessionFactoryImplementor factory) {
        throw new UnsupportedOperationException();
    }

    @Override
    protected void prepareForUse(SessionFactoryOptions options, Map<String, Object> settings) {}

    @Override
    protected void releaseFromUse() {}
}
