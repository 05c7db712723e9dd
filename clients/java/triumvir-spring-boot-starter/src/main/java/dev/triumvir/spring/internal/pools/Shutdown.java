package dev.triumvir.spring.internal.pools;

import dev.triumvir.xa.Triumvir;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.context.ApplicationContext;
import org.springframework.context.ApplicationListener;
import org.springframework.context.event.ContextClosedEvent;

/**
 * Lets the last commits end, and then closes all pools. Each pool depends on this bean, so Spring destroys it after the
 * web server, the listeners and the saga workers have stopped, and after every bean that uses a pool.
 */
public final class Shutdown implements ApplicationListener<ContextClosedEvent>, DisposableBean {
    private final ApplicationContext context;
    private final Triumvir triumvir;
    /** A parent context drains its own. */
    private final boolean ownsTriumvir;

    private final Set<Runnable> pools = ConcurrentHashMap.newKeySet();
    private volatile boolean hasBegun;

    public Shutdown(ApplicationContext context, Triumvir triumvir) {
        this.context = context;
        this.triumvir = triumvir;
        ownsTriumvir = context.getBeanNamesForType(Triumvir.class, false, false).length > 0;
    }

    /** Returns what the pool's method {@code close} runs. During the shutdown, that leaves the pool open for now. */
    public Runnable add(Runnable closePool) {
        pools.add(closePool);
        return () -> {
            if (!hasBegun && pools.remove(closePool)) {
                closePool.run();
            }
        };
    }

    @Override
    public void onApplicationEvent(ContextClosedEvent event) {
        if (context.equals(event.getApplicationContext())) {
            hasBegun = true;
        }
    }

    /** The pools must know of the shutdown before Spring closes the first of them. */
    @Override
    public boolean supportsAsyncExecution() {
        return false;
    }

    @Override
    public void destroy() {
        try {
            if (ownsTriumvir) {
                triumvir.drain();
            }
        } finally {
            pools.forEach(Runnable::run);
        }
    }
}
