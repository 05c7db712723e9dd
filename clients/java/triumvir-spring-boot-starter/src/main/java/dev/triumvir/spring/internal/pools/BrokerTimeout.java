package dev.triumvir.spring.internal.pools;

import static java.util.concurrent.TimeUnit.NANOSECONDS;

import dev.triumvir.xa.internal.jms.Abortable;
import dev.triumvir.xa.internal.support.Alarm;
import dev.triumvir.xa.internal.support.Log;
import dev.triumvir.xa.internal.support.Proxies;
import dev.triumvir.xa.internal.support.Worker;
import jakarta.jms.JMSException;
import jakarta.jms.XAConnection;
import jakarta.jms.XAConnectionFactory;
import java.lang.reflect.Method;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.locks.ReentrantLock;

/**
 * Limits the wait for a broker while a pool lends a connection or a session. pooled-jms connects under its monitor, and
 * with no timeout. So its callers wait here instead, and another thread connects.
 */
final class BrokerTimeout {
    private static final Duration FOREVER = Duration.ofDays(36_500);
    private static final Set<String> LIMITED = Set.of("createXASession", "start", "close");

    /** A call of the pool that may connect. */
    interface Lending<T> {
        T run() throws JMSException;
    }

    /** An attempt to connect. */
    private record Connecting(List<Object> login, long beganNanos, CompletableFuture<XAConnection> result) {}

    private final Duration timeout;
    private final ReentrantLock lock = new ReentrantLock();
    /** When the thread that has the lock began to wait. */
    private long arrivedNanos;

    private Connecting last;

    /** Zero means no limit. */
    BrokerTimeout(Duration timeout) {
        this.timeout = timeout.isZero() ? FOREVER : timeout;
    }

    <T> T oneAtATime(Lending<T> lending) throws JMSException {
        long arrived = System.nanoTime();
        try {
            if (!lock.tryLock() && !lock.tryLock(timeout.toNanos(), NANOSECONDS)) {
                throw failure(new TimeoutException());
            }
        } catch (InterruptedException e) {
            throw failure(e);
        }
        try {
            arrivedNanos = arrived;
            return lending.run();
        } finally {
            lock.unlock();
        }
    }

    /** Takes Triumvir's wrapper, and returns the factory for the pool. */
    XAConnectionFactory around(XAConnectionFactory factory) {
        return (XAConnectionFactory) Proxies.like(
                factory,
                (self, method, login) -> lock.isHeldByCurrentThread() && method.getName().equals("createXAConnection")
                        ? limited(connect(factory, method, login))
                        : Proxies.forward(factory, method, login));
    }

    private XAConnection connect(XAConnectionFactory factory, Method method, Object[] login) throws Throwable {
        List<Object> key = login == null ? List.of() : Arrays.asList(login);
        try {
            if (last != null) {
                // An attempt that was given up may still hang. A second one would only add a thread.
                boolean hasFailed = await(last.result().handle((connection, error) -> error != null));
                // Otherwise each waiting thread would add the time of a failure to the wait of the others.
                if (hasFailed && last.beganNanos() - arrivedNanos >= 0 && last.login().equals(key)) {
                    return await(last.result());
                }
            }
            var result = new CompletableFuture<XAConnection>();
            last = new Connecting(key, System.nanoTime(), result);
            Worker.spawn("connect", () -> {
                try {
                    result.complete((XAConnection) Proxies.forward(factory, method, login));
                } catch (Throwable e) {
                    result.completeExceptionally(e);
                }
            });
            try {
                return await(result);
            } catch (TimeoutException | InterruptedException e) {
                var _ = result.thenAccept(late -> ((Abortable) late).abort());
                throw e;
            }
        } catch (ExecutionException e) {
            throw e.getCause();
        } catch (TimeoutException | InterruptedException e) {
            throw failure(e);
        }
    }

    private <T> T await(Future<T> result) throws ExecutionException, InterruptedException, TimeoutException {
        return result.get(arrivedNanos + timeout.toNanos() - System.nanoTime(), NANOSECONDS);
    }

    private Object limited(XAConnection connection) {
        return Proxies.like(connection, (self, method, arguments) -> {
            if (!LIMITED.contains(method.getName())) {
                return Proxies.forward(connection, method, arguments);
            }
            Future<?> alarm = Alarm.after(timeout, () -> {
                Log.warn("closing a connection of the " + connection + ", because its broker does not answer");
                ((Abortable) connection).abort();
            });
            try {
                return Proxies.forward(connection, method, arguments);
            } finally {
                alarm.cancel(false);
            }
        });
    }

    private JMSException failure(Exception cause) {
        boolean isInterrupt = cause instanceof InterruptedException;
        if (isInterrupt) {
            Thread.currentThread().interrupt();
        }
        var failure = new JMSException(
                isInterrupt
                        ? "Interrupted while waiting for a connection to the broker"
                        : "No connection to the broker within triumvir.pool.acquisition-timeout ("
                                + timeout.toMillis() + " ms)");
        failure.initCause(cause);
        return failure;
    }
}
