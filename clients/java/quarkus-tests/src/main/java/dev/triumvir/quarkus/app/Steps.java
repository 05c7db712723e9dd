package dev.triumvir.quarkus.app;

import dev.triumvir.xa.Triumvir;
import dev.triumvir.xa.internal.support.Proxies;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.SQLException;
import java.util.Arrays;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.LockSupport;
import javax.sql.XAConnection;
import javax.transaction.xa.XAResource;
import org.mariadb.jdbc.MariaDbDataSource;
import org.postgresql.xa.PGXADataSource;

/**
 * Stops a transaction at the step of its commit that it is named after. It sees the steps between Triumvir's wrappers
 * and the drivers. It prints {@code ## stopped STEP}, and waits for the file {@code proceed}, or for a clean stop.
 */
public final class Steps {
    private static final ThreadLocal<Steps> CURRENT = new ThreadLocal<>();
    private static volatile Thread stopping;

    private final String attempt;
    private int prepared;
    private int committed;

    private Steps(String attempt) {
        this.attempt = attempt;
    }

    /** The driver of PostgreSQL, observed. */
    public static final class Postgres extends PGXADataSource {
        @Override
        public XAConnection getXAConnection() throws SQLException {
            return observe(XAConnection.class, super.getXAConnection());
        }
    }

    /** The driver of MariaDB, observed. */
    public static final class MariaDb extends MariaDbDataSource {
        @Override
        public XAConnection getXAConnection() throws SQLException {
            return observe(XAConnection.class, super.getXAConnection());
        }
    }

    static void begin(String attempt) {
        CURRENT.set(new Steps(attempt));
    }

    /** This thread shuts the application down. */
    static void shutDown() {
        stopping = Thread.currentThread();
    }

    static void worked() {
        CURRENT.get().reach("worked");
    }

    private void reach(String step) {
        if (attempt.equals(step)) {
            System.out.println("## stopped " + step);
            while (!Files.exists(Path.of("proceed")) && !isDraining()) {
                LockSupport.parkNanos(100_000_000);
            }
        }
    }

    private static boolean isDraining() {
        return stopping != null
                && Arrays.stream(stopping.getStackTrace())
                        .anyMatch(frame -> frame.getClassName().equals(Triumvir.class.getName())
                                && frame.getMethodName().equals("drain"));
    }

    @SuppressWarnings("ReferenceEquality") // A proxy equals only itself.
    private static <T> T observe(Class<T> type, Object target) {
        var owner = new AtomicReference<Steps>();
        return type.cast(Proxy.newProxyInstance(
                Steps.class.getClassLoader(), new Class<?>[] {type}, (self, method, arguments) -> {
                    if (method.getName().equals("equals")) {
                        return self == arguments[0];
                    }
                    if (method.getName().equals("start")) {
                        owner.set(CURRENT.get());
                    } else if (owner.get() != null) {
                        return owner.get().step(target, method, arguments);
                    }
                    Object result = Proxies.forward(target, method, arguments);
                    return method.getReturnType() == XAResource.class ? observe(XAResource.class, result) : result;
                }));
    }

    /** While one branch is stopped, Triumvir tries the other in another thread. That waits here. */
    private synchronized Object step(Object resource, Method method, Object[] arguments) throws Throwable {
        boolean prepares = method.getName().equals("prepare");
        boolean commits = method.getName().equals("commit");
        if (prepares && prepared == 0) {
            reach("ended");
        } else if (commits && committed == 0) {
            reach("decided");
        }
        Object result = Proxies.forward(resource, method, arguments);
        if (prepares) {
            reach("prepared-" + ++prepared);
        } else if (commits) {
            reach("committed-" + ++committed);
        }
        return result;
    }
}
