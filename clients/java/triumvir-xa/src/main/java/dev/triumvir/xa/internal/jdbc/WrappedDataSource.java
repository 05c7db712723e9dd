package dev.triumvir.xa.internal.jdbc;

import dev.triumvir.xa.Triumvir;
import dev.triumvir.xa.internal.commit.Coordinator;
import dev.triumvir.xa.internal.recovery.Resource;
import java.io.PrintWriter;
import java.sql.SQLException;
import java.sql.SQLFeatureNotSupportedException;
import java.util.logging.Logger;
import javax.sql.XAConnection;
import javax.sql.XADataSource;

/** What {@link Triumvir#wrap} returns. */
public final class WrappedDataSource implements XADataSource {
    private final Coordinator coordinator;
    private final Resource resource;
    private final XADataSource source;

    public WrappedDataSource(Coordinator coordinator, Resource resource, XADataSource source) {
        this.coordinator = coordinator;
        this.resource = resource;
        this.source = source;
    }

    @Override
    public XAConnection getXAConnection() throws SQLException {
        if (resource.isRemoved()) {
            throw new SQLException("the data source " + resource.name() + " was removed from Triumvir", "08004");
        }
        SqlLink link = SqlLink.open(source);
        try {
            return WrappedConnection.of(coordinator, resource, link);
        } catch (RuntimeException e) {
            link.destroy();
            throw e;
        }
    }

    @Override
    public XAConnection getXAConnection(String user, String password) throws SQLException {
        throw new SQLFeatureNotSupportedException("set user and password in the data source " + resource.name()
                + ", not in the pool: recovery must log in as the same user");
    }

    @Override
    public PrintWriter getLogWriter() throws SQLException {
        return source.getLogWriter();
    }

    @Override
    public void setLogWriter(PrintWriter out) throws SQLException {
        source.setLogWriter(out);
    }

    @Override
    public int getLoginTimeout() throws SQLException {
        return source.getLoginTimeout();
    }

    @Override
    public void setLoginTimeout(int seconds) throws SQLException {
        source.setLoginTimeout(seconds);
    }

    @Override
    public Logger getParentLogger() throws SQLFeatureNotSupportedException {
        return source.getParentLogger();
    }

    @Override
    public String toString() {
        return "Triumvir data source " + resource.name();
    }
}
