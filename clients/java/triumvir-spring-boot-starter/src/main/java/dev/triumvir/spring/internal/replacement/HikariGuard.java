package dev.triumvir.spring.internal.replacement;

import dev.triumvir.spring.internal.guard.GuardProxies;
import dev.triumvir.spring.internal.guard.Holdings;
import dev.triumvir.spring.internal.guard.JdbcGuard;
import dev.triumvir.xa.internal.support.Proxies;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.function.Predicate;
import java.util.function.UnaryOperator;
import javax.sql.DataSource;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.beans.BeanWrapper;
import org.springframework.beans.BeanWrapperImpl;

/** Guards a pool of HikariCP from within, for a holder that cannot take a guard in its place. */
final class HikariGuard {
    private static final Log LOG = LogFactory.getLog(HikariGuard.class);
    private static final long POLL_MILLIS = 10;

    private HikariGuard() {}

    /** Starts the pool. Returns false for other data sources, and if the pool cannot open its connections. */
    static boolean install(DataSource source) {
        BeanWrapper settings = new BeanWrapperImpl(source);
        if (!settings.isReadableProperty("hikariPoolMXBean")) {
            return false;
        }
        try {
            if (settings.getPropertyValue("hikariPoolMXBean") == null) {
                source.getConnection().close();
            }
            Object pool = settings.getPropertyValue("hikariPoolMXBean");
            UnaryOperator<Object> connections = it -> JdbcGuard.of(it, source, () -> true);
            UnaryOperator<Object> driver = it ->
                    GuardProxies.guard(it, (self, method, all) -> connections.apply(Proxies.forward(it, method, all)));
            return awaitFilled(settings, pool)
                    && replace(source, pool, DataSource.class, driver) > 0
                    && replace(source, pool, Connection.class, connections) >= 0;
        } catch (SQLException | RuntimeException e) {
            LOG.warn("Cannot guard a pool without XA: " + e);
            return false;
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
            return false;
        }
    }

    /** A connection that the pool is opening would get no guard. */
    private static boolean awaitFilled(BeanWrapper settings, Object pool) throws InterruptedException {
        BeanWrapper counts = new BeanWrapperImpl(pool);
        int least = (Integer) settings.getPropertyValue("minimumIdle");
        for (long left = (Long) settings.getPropertyValue("connectionTimeout"); left > 0; left -= POLL_MILLIS) {
            if ((Integer) counts.getPropertyValue("totalConnections") >= least) {
                return true;
            }
            Thread.sleep(POLL_MILLIS);
        }
        return false;
    }

    /** Returns how many objects of this type the pool holds, or -1 if one of them remains without a guard. */
    @SuppressWarnings("ReferenceEquality") // An object that only equals the source is not the source.
    private static int replace(DataSource source, Object pool, Class<?> type, UnaryOperator<Object> guard) {
        Predicate<Object> isSettings =
                it -> it == source || it.getClass().getName().equals("com.zaxxer.hikari.HikariConfig");
        Predicate<Object> isBorder = isSettings.or(it -> it instanceof DataSource || it instanceof Connection);
        List<Object> found = Holdings.find(pool, it -> type.isInstance(it) && !isSettings.test(it), isBorder);
        IdentityHashMap<Object, Object> guards = new IdentityHashMap<>();
        found.forEach(it -> guards.put(it, guard.apply(it)));
        return Replacement.apply(pool, guards, isBorder).isEmpty() ? found.size() : -1;
    }
}
