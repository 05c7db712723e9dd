package dev.triumvir.xa.internal.jdbc;

import dev.triumvir.xa.Triumvir;
import dev.triumvir.xa.internal.commit.Coordinator;
import dev.triumvir.xa.internal.commit.OuterTransaction;
import dev.triumvir.xa.internal.recovery.Resource;
import dev.triumvir.xa.internal.support.Worker;
import java.io.PrintWriter;
import java.sql.SQLException;
import java.sql.SQLFeatureNotSupportedException;
import java.sql.SQLTransientConnectionException;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.Supplier;
import java.util.function.UnaryOperator;
import java.util.logging.Logger;
import javax.sql.XAConnection;
import javax.sql.XADataSource;

/** What {@link Triumvir#wrap} returns. */
public final class WrappedDataSource implements XADataSource {
    private final Coordinator coordinator;
    private final Resource resource;
    private final XADataSource source;
    private final Standby standby;
    /** Zero means no limit. */
    private final Supplier<Duration> loginLimit;

    /** Also starts the recovery of the resource. */
    public static XADataSource register(Coordinator coordinator, String name, XADataSource source) {
        var standby = new Standby();
        Resource resource = coordinator.register(name, null, () -> SqlLink.open(source, standby));
        coordinator.turns.databases.put(name, resource);
        return new WrappedDataSource(coordinator, resource, source, standby, () -> Duration.ZERO);
    }

    private WrappedDataSource(
            Coordinator coordinator,
            Resource resource,
            XADataSource source,
            Standby standby,
            Supplier<Duration> loginLimit) {
        this.coordinator = coordinator;
        this.resource = resource;
        this.source = source;
        this.standby = standby;
        this.loginLimit = loginLimit;
    }

    /**
     * The same data source for a pool whose own timeout does not cover a login. A login that is only slow still gets
     * the commit timeout. Zero means no limit.
     */
    public XADataSource forPool(Duration acquisitionTimeout) {
        return forPool(acquisitionTimeout, UnaryOperator.identity());
    }

    /** The same with a function that may shorten the limit of each login. */
    public XADataSource forPool(Duration acquisitionTimeout, UnaryOperator<Duration> shorten) {
        Duration least = acquisitionTimeout.isZero() ? Duration.ZERO : coordinator.settings.commitTimeout();
        Duration limit = acquisitionTimeout.compareTo(least) > 0 ? acquisitionTimeout : least;
        return new WrappedDataSource(coordinator, resource, source, standby, () -> shorten.apply(limit));
    }

    @Override
    public XAConnection getXAConnection() throws SQLException {
        if (resource.isRemoved()) {
            throw new SQLException("the data source " + resource.name() + " was removed from Triumvir", "08004");
        }
        OuterTransaction outer = coordinator.outerTransaction().orElse(null);
        SqlLink link = outer == null
                ? openInTime(loginLimit.get())
                : Savepoints.open(outer, resource, () -> openInTime(loginLimit.get()));
        XAConnection connection;
        try {
            connection = WrappedConnection.of(coordinator, resource, link);
        } catch (RuntimeException e) {
            link.destroy();
            throw e;
        }
        if (outer == null && coordinator.outerTransaction().isPresent()) {
            // A test has begun during the login, and its work on this connection would commit.
            connection.close();
            return getXAConnection();
        }
        return connection;
    }

    /** Nothing can stop a driver's login, so it runs in a thread that may be left behind. */
    private SqlLink openInTime(Duration limit) throws SQLException {
        if (limit.isZero()) {
            return SqlLink.open(source, standby);
        }
        var link = new CompletableFuture<SqlLink>();
        Worker.spawn("login-" + resource.name(), () -> {
            try {
                SqlLink opened = SqlLink.open(source, standby);
                if (!link.complete(opened)) {
                    opened.close();
                }
            } catch (SQLException | RuntimeException | Error e) {
                link.completeExceptionally(e);
            }
        });
        try {
            return link.orTimeout(limit.toNanos(), TimeUnit.NANOSECONDS).join();
        } catch (CompletionException e) {
            if (e.getCause() instanceof TimeoutException) {
                throw new SQLTransientConnectionException(
                        resource.name() + " has not answered a login within " + limit.toMillis() + " ms", "08001");
            }
            throw e.getCause() instanceof SQLException cause ? cause : new SQLException(e.getCause());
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
