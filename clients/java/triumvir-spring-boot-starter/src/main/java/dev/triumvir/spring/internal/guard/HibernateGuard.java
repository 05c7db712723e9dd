package dev.triumvir.spring.internal.guard;

import dev.triumvir.xa.internal.support.Proxies;
import jakarta.persistence.EntityManagerFactory;
import java.util.List;
import java.util.function.BooleanSupplier;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.beans.BeanWrapper;
import org.springframework.beans.BeanWrapperImpl;
import org.springframework.beans.DirectFieldAccessor;
import org.springframework.util.ClassUtils;

/** Guards the connections of a persistence unit, which Hibernate takes from its connection provider. */
final class HibernateGuard {
    private static final Log LOG = LogFactory.getLog(HibernateGuard.class);

    private HibernateGuard() {}

    /** Returns false for another provider of JPA, or for a version of Hibernate that lacks these fields. */
    static boolean install(EntityManagerFactory unit, BooleanSupplier isOutsider) {
        try {
            Class<?> type = ClassUtils.forName("org.hibernate.internal.SessionFactoryImpl", null);
            DirectFieldAccessor fields = new DirectFieldAccessor(unit.unwrap(type));
            String place = fields.isReadableProperty("fastSessionServices") ? "fastSessionServices." : "";
            for (String field : List.of(place + "connectionProvider", place + "multiTenantConnectionProvider")) {
                Object provider = fields.getPropertyValue(field);
                if (provider != null && !guardDataSource(provider, isOutsider)) {
                    fields.setPropertyValue(field, guard(provider, isOutsider));
                }
            }
            return true;
        } catch (ClassNotFoundException | RuntimeException e) {
            LOG.debug("Cannot guard the connections of a persistence unit", e);
            return false;
        }
    }

    /** This also covers the entity managers that exist already. */
    private static boolean guardDataSource(Object provider, BooleanSupplier isOutsider) {
        if (!provider.getClass().getName().matches("org\\.hibernate\\..*\\.Data[sS]ourceConnectionProvider(Impl)?")) {
            return false;
        }
        BeanWrapper properties = new BeanWrapperImpl(provider);
        properties.setPropertyValue("dataSource", guard(properties.getPropertyValue("dataSource"), isOutsider));
        return true;
    }

    private static Object guard(Object source, BooleanSupplier isOutsider) {
        if (source instanceof Guard.Mark) {
            return source;
        }
        return GuardProxies.guard(source, (self, method, arguments) -> {
            // A provider takes its own connection back.
            for (int i = 0; arguments != null && i < arguments.length; i++) {
                arguments[i] = JdbcGuard.release(arguments[i]);
            }
            return JdbcGuard.of(Proxies.forward(source, method, arguments), source, isOutsider);
        });
    }
}
