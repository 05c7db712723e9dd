package dev.triumvir.xa;

import dev.triumvir.junit.internal.Await;
import dev.triumvir.xa.internal.support.Proxies;
import jakarta.jms.XASession;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.CountDownLatch;
import javax.sql.XAConnection;
import javax.transaction.xa.XAException;
import javax.transaction.xa.XAResource;

/** Sits between Triumvir's wrapper and a real driver. It records the XA calls, and lets a test replace them. */
final class Faults {
    /** The driver's own method. */
    interface Real {
        Object call() throws Throwable;
    }

    /** Runs in place of a method of the driver's resource. */
    interface Hook {
        Object run(Real real, Object[] arguments) throws Throwable;
    }

    private final Map<String, Hook> hooks = new ConcurrentHashMap<>();
    private final Queue<String> calls = new ConcurrentLinkedQueue<>();
    private final CountDownLatch thawed = new CountDownLatch(1);
    private volatile boolean isFrozen;

    <T> T around(Class<T> type, T target) {
        return type.cast(Proxies.of(
                "faults",
                (self, method, arguments) -> {
                    Real real = () -> Proxies.forward(target, method, arguments);
                    if (type == XAResource.class) {
                        // A scan counts once.
                        if (!method.getName().equals("recover") || beginsScan(arguments)) {
                            calls.add(method.getName());
                        }
                        return hooks.getOrDefault(method.getName(), (call, _) -> call.call())
                                .run(real, arguments);
                    }
                    Object result = real.call();
                    return switch (method.getName()) {
                        case "getXAConnection" -> around(XAConnection.class, (XAConnection) result);
                        case "createXAConnection" ->
                            around(jakarta.jms.XAConnection.class, (jakarta.jms.XAConnection) result);
                        case "createXASession" -> around(XASession.class, (XASession) result);
                        case "getXAResource" -> around(XAResource.class, (XAResource) result);
                        default -> result;
                    };
                },
                type));
    }

    /** Takes the arguments of {@code recover}. */
    static boolean beginsScan(Object[] arguments) {
        return ((int) arguments[0] & XAResource.TMSTARTRSCAN) != 0;
    }

    Faults on(String method, Hook hook) {
        hooks.put(method, hook);
        return this;
    }

    /** The call never reaches the driver. */
    Faults fail(String method, int code) {
        return on(method, (real, arguments) -> {
            throw new XAException(code);
        });
    }

    Faults failOnce(String method, int code) {
        return on(method, (real, arguments) -> {
            hooks.remove(method);
            throw new XAException(code);
        });
    }

    /** The thread stops before this call until {@link #thaw}, and its connections stay open. */
    Faults freezeBefore(String method) {
        return on(method, (real, arguments) -> {
            isFrozen = true;
            thawed.await();
            return real.call();
        });
    }

    void awaitFrozen() {
        Await.until("the thread to freeze", () -> isFrozen);
    }

    void thaw() {
        thawed.countDown();
    }

    int count(String method) {
        return Collections.frequency(List.copyOf(calls), method);
    }

    /** Waits until recovery has begun and ended at least so many more scans. */
    void awaitScans(int more) {
        int goal = count("recover") + more + 1;
        Await.until("more scans", () -> count("recover") >= goal);
    }
}
