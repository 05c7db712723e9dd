package dev.triumvir.quarkus.internal;

import dev.triumvir.xa.internal.support.Proxies;
import java.lang.reflect.InvocationHandler;
import java.sql.Connection;
import java.sql.Statement;
import javax.sql.XAConnection;

/**
 * Agroal refuses a connection that is older than the transaction, but runs its existing statements in autocommit mode.
 * These proxies refuse those, too. The pool's own statements pass, because it runs each as soon as it has created it.
 */
final class OlderStatements {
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
            return result instanceof Statement statement && Narayana.isOutside() ? guard(statement) : result;
        });
    }

    private static Object guard(Statement statement) {
        return Proxies.like(statement, (self, method, arguments) -> {
            if (method.getName().startsWith("execute")) {
                Narayana.refuseInTransaction("A statement that is older than the transaction");
            }
            return Proxies.forward(statement, method, arguments);
        });
    }
}
