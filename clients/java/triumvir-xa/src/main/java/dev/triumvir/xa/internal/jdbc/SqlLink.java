package dev.triumvir.xa.internal.jdbc;

import dev.triumvir.xa.internal.link.BranchId;
import dev.triumvir.xa.internal.link.Link;
import dev.triumvir.xa.internal.link.ServerInfo;
import dev.triumvir.xa.internal.link.Site;
import dev.triumvir.xa.internal.support.Log;
import java.lang.reflect.Method;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.function.Consumer;
import javax.sql.XAConnection;
import javax.sql.XADataSource;
import javax.transaction.xa.XAResource;

/** A connection to a database. */
public class SqlLink implements Link {
    public final XAConnection xa;
    /** The only handle that is taken: with a second one, the drivers of PostgreSQL and H2 roll back the branch. */
    public final Connection handle;

    /** Hears of a protection that is needed and missing. Recovery's connection needs none. */
    volatile Consumer<String> whenUnprotected = reason -> {};

    private Guard guard;

    private final XAResource driver;
    private final ServerInfo info;
    private final Site site;

    SqlLink(XAConnection xa, Connection handle) throws SQLException {
        this.xa = xa;
        this.handle = handle;
        driver = xa.getXAResource();
        info = DatabaseInfo.of(handle);
        site = info.site();
    }

    /** Stands in for another link, and asks its server nothing. */
    SqlLink(XAConnection xa, Connection handle, SqlLink real, Guard guard) throws SQLException {
        this.xa = xa;
        this.handle = handle;
        this.guard = guard;
        driver = xa.getXAResource();
        info = real.info;
        site = real.site;
    }

    static SqlLink open(XADataSource source, Standby standby) throws SQLException {
        XAConnection xa = source.getXAConnection();
        try {
            Connection handle = xa.getConnection();
            SqlLink link = switch (handle.getMetaData().getDatabaseProductName()) {
                case "PostgreSQL" -> new PostgresLink(xa, handle, standby.postgres);
                case "MariaDB", "MySQL" -> new MariaDbLink(source, xa, handle, standby);
                case "Apache Derby" ->
                    new SqlLink(xa, handle) {
                        @Override
                        public void setTransactionTimeout(int seconds) {
                            // Derby's timer would roll back a prepared branch, too.
                        }
                    };
                case "H2" -> new H2Link(xa, handle);
                default -> new SqlLink(xa, handle);
            };
            link.guard = link.newGuard();
            return link;
        } catch (SQLException | RuntimeException e) {
            Log.quietly(xa::close);
            throw e;
        }
    }

    @Override
    public XAResource driver() {
        return driver;
    }

    @Override
    public ServerInfo server() {
        return info;
    }

    @Override
    public Site site() {
        return site;
    }

    @Override
    public void close() {
        Log.quietly(xa::close);
    }

    @Override
    public void destroy() {
        Log.quietly(() -> handle.abort(Runnable::run));
        Log.quietly(xa::close);
    }

    @Override
    public void setNetworkTimeout(Duration timeout) throws SQLException {
        handle.setNetworkTimeout(Runnable::run, (int) Math.min(Integer.MAX_VALUE, timeout.toMillis()));
    }

    Guard newGuard() throws SQLException {
        return new Guard(false);
    }

    final Guard guard() {
        return guard;
    }

    @Override
    public final void started(BranchId branch) {
        guard.started(branch);
    }

    @Override
    public final void checkIntact() throws SQLException {
        guard.finish();
    }

    @Override
    public final void ending() {
        guard.ending();
    }

    @Override
    public void released() throws SQLException {
        guard.released();
    }

    /**
     * A method of the connection class of a driver, which this package does not depend on. Null with another driver.
     */
    final Call driverMethod(String type, String name) {
        try {
            Class<?> found = Class.forName(type, false, handle.getClass().getClassLoader());
            Object connection = handle.unwrap(found);
            Method method = found.getMethod(name);
            return () -> method.invoke(connection);
        } catch (ReflectiveOperationException | SQLException | IllegalArgumentException e) {
            // The last is how MySQL's driver refuses to unwrap a class.
            return null;
        }
    }

    /** A bound method without parameters. */
    public interface Call {
        Object run() throws ReflectiveOperationException;
    }
}
