package dev.triumvir.xa.internal.jdbc;

import dev.triumvir.xa.internal.commit.Coordinator;
import dev.triumvir.xa.internal.commit.Member;
import dev.triumvir.xa.internal.recovery.Resource;
import dev.triumvir.xa.internal.support.Log;
import java.sql.Connection;
import java.sql.SQLException;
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
        link.whenUnprotected = resource.fitness::unprotected;
        member = new Member(coordinator, resource, link, () -> {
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
        if (isClosed()) {
            throw closedError();
        }
        return new Handle(this, member, link).connection;
    }

    @Override
    public void close() throws SQLException {
        if (isClosed()) {
            return;
        }
        isClosed = true;
        member.resource.pooled().remove(link);
        if (member.transaction() == null) {
            link.xa.close();
        } else if (!member.defer(link::destroy)) {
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

    SQLException closedError() {
        return new SQLException(
                member + " is closed, perhaps because its transaction has timed out or failed", "08003");
    }

    boolean isClosed() {
        return isClosed || member.isCondemned();
    }

    /** The application has closed a handle. */
    void returned() throws SQLException {
        try {
            // The next branch must not commit local work that was left open.
            if (member.transaction() == null && !link.handle.isClosed() && !link.handle.getAutoCommit()) {
                link.handle.rollback();
            }
        } finally {
            listeners.forEach(listener -> listener.connectionClosed(new ConnectionEvent(this)));
        }
    }
}
