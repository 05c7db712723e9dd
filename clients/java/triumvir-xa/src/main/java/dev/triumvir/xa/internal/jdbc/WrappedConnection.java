package dev.triumvir.xa.internal.jdbc;

import dev.triumvir.xa.internal.commit.Coordinator;
import dev.triumvir.xa.internal.commit.Member;
import dev.triumvir.xa.internal.commit.Transaction;
import dev.triumvir.xa.internal.recovery.Resource;
import dev.triumvir.xa.internal.support.Log;
import dev.triumvir.xa.internal.support.Proxies;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Method;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import javax.sql.ConnectionEvent;
import javax.sql.ConnectionEventListener;
import javax.sql.StatementEventListener;
import javax.sql.XAConnection;
import javax.transaction.xa.XAResource;

/** The connection that a pool holds. Its handles refuse to end a branch, because only the transaction manager may. */
final class WrappedConnection implements XAConnection {
    private final SqlLink link;
    private final Member member;
    private final List<ConnectionEventListener> listeners = new CopyOnWriteArrayList<>();
    private volatile boolean isClosed;

    private WrappedConnection(Coordinator coordinator, Resource resource, SqlLink link) {
        this.link = link;
        member = new Member(coordinator, resource, link, () -> {
            isClosed = true;
            resource.pooled().remove(link);
            link.destroy();
            failed(closedError());
        });
        resource.pooled().add(link, member::retire);
        resource.reached(link.site());
    }

    static WrappedConnection of(Coordinator coordinator, Resource resource, SqlLink link) {
        var connection = new WrappedConnection(coordinator, resource, link);
        link.xa.addConnectionEventListener(new ConnectionEventListener() {
            @Override
            public void connectionClosed(ConnectionEvent event) {}

            @Override
            public void connectionErrorOccurred(ConnectionEvent event) {
                connection.failed(event.getSQLException());
            }
        });
        return connection;
    }

    @Override
    public XAResource getXAResource() {
        return member;
    }

    @Override
    public Connection getConnection() throws SQLException {
        if (isClosed) {
            throw closedError();
        }
        return (Connection) Proxies.of(member.toString(), new Handle(), Connection.class);
    }

    @Override
    public void close() throws SQLException {
        if (isClosed) {
            return;
        }
        isClosed = true;
        member.resource.pooled().remove(link);
        if (member.transaction() == null) {
            link.xa.close();
        } else {
            // A pool that shuts down does not wait for a commit, and the branch may be prepared.
            link.destroy();
        }
    }

    @Override
    public void addConnectionEventListener(ConnectionEventListener listener) {
        listeners.add(listener);
    }

    @Override
    public void removeConnectionEventListener(ConnectionEventListener listener) {
        listeners.remove(listener);
    }

    @Override
    public void addStatementEventListener(StatementEventListener listener) {
        link.xa.addStatementEventListener(listener);
    }

    @Override
    public void removeStatementEventListener(StatementEventListener listener) {
        link.xa.removeStatementEventListener(listener);
    }

    private void failed(SQLException error) {
        listeners.forEach(
                listener -> Log.quietly(() -> listener.connectionErrorOccurred(new ConnectionEvent(this, error))));
    }

    private SQLException closedError() {
        return new SQLException(
                member + " is closed, perhaps because its transaction has timed out or failed", "08003");
    }

    /** The transaction rolls back, also if the application catches this error. */
    private void refuseInBranch(String what) throws SQLException {
        Transaction transaction = member.transaction();
        if (transaction != null) {
            String mistake =
                    what + " on " + member + " inside a distributed transaction: only the transaction manager ends it";
            transaction.doom(mistake);
            throw new SQLException(mistake, "2D000");
        }
    }

    private void checkSql(Object[] arguments) throws SQLException {
        if (member.transaction() != null
                && arguments != null
                && arguments[0] instanceof String sql
                && link.endsTransaction(sql)) {
            refuseInBranch("COMMIT or ROLLBACK");
        }
    }

    /** What the application works with. */
    private final class Handle implements InvocationHandler {
        private volatile boolean isReturned;

        @Override
        public Object invoke(Object self, Method method, Object[] arguments) throws Throwable {
            String name = method.getName();
            if (name.equals("close")) {
                giveBack();
                return null;
            }
            if (isClosed || isReturned) {
                return switch (name) {
                    case "isClosed" -> true;
                    case "isValid" -> false;
                    case "abort" -> null;
                    default -> throw closedError();
                };
            }
            if (name.equals("commit")
                    || (name.equals("rollback") && arguments == null)
                    || (name.equals("setAutoCommit") && (Boolean) arguments[0])) {
                refuseInBranch(name + "()");
            } else if (name.startsWith("prepare")) {
                checkSql(arguments);
            }
            Object result = Proxies.forward(link.handle, method, arguments);
            return name.equals("createStatement") ? guard((Statement) result, self) : result;
        }

        private Object guard(Statement statement, Object connection) {
            return Proxies.of(
                    "a statement of " + member,
                    (self, method, arguments) -> {
                        String name = method.getName();
                        if (name.startsWith("execute") || name.equals("addBatch")) {
                            checkSql(arguments);
                        }
                        return name.equals("getConnection")
                                ? connection
                                : Proxies.forward(statement, method, arguments);
                    },
                    Statement.class);
        }

        private void giveBack() throws SQLException {
            if (isClosed || isReturned) {
                return;
            }
            isReturned = true;
            try {
                // The next branch must not commit local work that was left open.
                if (member.transaction() == null && !link.handle.isClosed() && !link.handle.getAutoCommit()) {
                    link.handle.rollback();
                }
            } finally {
                listeners.forEach(listener -> listener.connectionClosed(new ConnectionEvent(WrappedConnection.this)));
            }
        }
    }
}
