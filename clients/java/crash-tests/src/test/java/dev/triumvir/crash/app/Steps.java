package dev.triumvir.crash.app;

import dev.triumvir.xa.Triumvir;
import dev.triumvir.xa.internal.support.Proxies;
import dev.triumvir.xa.internal.support.Worker;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.LockSupport;
import javax.transaction.xa.XAResource;
import org.springframework.beans.DirectFieldAccessor;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Stops transactions at the steps of their commit. It sees these between Triumvir's wrappers and the drivers.
 *
 * <p>An order is {@code NAME}, or {@code NAME POD STEP}: the first time that this pod reaches this step, it prints
 * {@code ## stopped ATTEMPT}, and waits for the file {@code proceed}. Each attempt prints what Spring has told it.
 */
final class Steps {
    private static final String POD = System.getProperty("pod");
    private static final Set<String> STOPPED = ConcurrentHashMap.newKeySet();
    private static final AtomicInteger ATTEMPTS = new AtomicInteger();
    private static final ThreadLocal<Attempt> CURRENT = new ThreadLocal<>();

    private static volatile Triumvir triumvir;

    private Steps() {}

    static void watch(Triumvir instance) {
        triumvir = instance;
    }

    /** Triumvir would take a stopped transaction for one whose resource hangs, and end its other branches. */
    private static void stopTimers() {
        Object timers = triumvir;
        for (String field : List.of("coordinator", "timers", "clock")) {
            timers = new DirectFieldAccessor(timers).getPropertyValue(field);
        }
        ((Worker) timers).stop();
    }

    private static final class Attempt implements TransactionSynchronization {
        final String order;
        final String name;
        int prepared;
        int committed;

        Attempt(String order) {
            this.order = order;
            this.name = order.split(" ", 2)[0] + "/" + POD + "/" + ATTEMPTS.incrementAndGet();
        }

        @Override
        public void afterCompletion(int status) {
            CURRENT.remove();
            String told =
                    status == STATUS_COMMITTED ? "committed" : status == STATUS_ROLLED_BACK ? "rolled-back" : "unknown";
            System.out.println("## " + told + " " + name);
        }
    }

    /** Returns a name that no other attempt has: {@code ORDER/POD/NUMBER}. */
    static String begin(String order) {
        var attempt = new Attempt(order);
        TransactionSynchronizationManager.registerSynchronization(attempt);
        CURRENT.set(attempt);
        return attempt.name;
    }

    static void reach(String step) {
        Attempt attempt = CURRENT.get();
        if (attempt.order.endsWith(" " + POD + " " + step) && STOPPED.add(attempt.order)) {
            stopTimers();
            System.out.println("## stopped " + attempt.name);
            while (!Files.exists(Path.of("proceed"))) {
                LockSupport.parkNanos(100_000_000);
            }
        }
    }

    /** Returns a proxy whose XA connections and sessions lead to observed resources. */
    @SuppressWarnings("ReferenceEquality") // A proxy equals only itself.
    static <T> T observe(Class<T> type, Object target) {
        return type.cast(Proxy.newProxyInstance(
                Steps.class.getClassLoader(), new Class<?>[] {type}, (self, method, arguments) -> {
                    if (method.getName().equals("equals")) {
                        return self == arguments[0];
                    }
                    if (type == XAResource.class && CURRENT.get() != null) {
                        return step(CURRENT.get(), target, method, arguments);
                    }
                    Object result = Proxies.forward(target, method, arguments);
                    Class<?> returned = method.getReturnType();
                    return returned.isInterface() && returned.getSimpleName().startsWith("XA")
                            ? observe(returned, result)
                            : result;
                }));
    }

    private static Object step(Attempt attempt, Object resource, Method method, Object[] arguments) throws Throwable {
        boolean prepares = method.getName().equals("prepare");
        boolean commits = method.getName().equals("commit");
        if (prepares && attempt.prepared == 0) {
            reach("ended");
        } else if (commits && attempt.committed == 0) {
            reach("decided");
        }
        Object result = Proxies.forward(resource, method, arguments);
        if (prepares) {
            reach("prepared-" + ++attempt.prepared);
        } else if (commits) {
            reach("committed-" + ++attempt.committed);
        }
        return result;
    }
}
