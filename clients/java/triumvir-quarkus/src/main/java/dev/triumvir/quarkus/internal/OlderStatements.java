package dev.triumvir.quarkus.internal;

import dev.triumvir.xa.internal.support.Log;
import dev.triumvir.xa.internal.support.Proxies;
import java.lang.reflect.InvocationHandler;
import java.sql.Connection;
import java.sql.Statement;
import java.util.concurrent.atomic.AtomicBoolean;
import javax.sql.XAConnection;

/**
 * Agroal refuses a connection that is older than the transaction, but runs its existing statements in autocommit mode.
 * These proxies warn of that once. They refuse nothing, because such a statement may only read, or be meant to commit.
 */
final class OlderStatements {
    private static final AtomicBoolean HAS_WARNED = new AtomicBoolean();

    private OlderStatements() {}

    static XAConnection watch(XAConnection xa) {
        InvocationHandler handler = (self, method, arguments) -> {
            Object result = Proxies.forward(xa, method, arguments);
            return result instanceof Connection connection ? watch(connection) : result;
        };
        return (XAConnection) Proxies.like(xa, handler);
    }

    private static Object watch(Connection connection) {
        return Proxies.like(connection, (self, method, arguments) -> {
            Object result = Proxies.forward(connection, method, arguments);
            return result instanceof Statement statement && Narayana.isOutside() ? watchOlder(statement) : result;
        });
    }

    private static Object watchOlder(Statement statement) {
        return Proxies.like(statement, (self, method, arguments) -> {
            if (method.getName().startsWith("execute") && !Narayana.isOutside() && !HAS_WARNED.getAndSet(true)) {
                Log.warn("A statement that is older than the transaction runs outside it, so a rollback will not undo"
                        + " its writes. Create the statement inside the transaction.");
            }
            return Proxies.forward(statement, method, arguments);
        });
    }
}
