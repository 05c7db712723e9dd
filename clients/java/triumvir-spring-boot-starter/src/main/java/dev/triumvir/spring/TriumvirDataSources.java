package dev.triumvir.spring;

import dev.triumvir.spring.internal.pools.DataSourcePools;
import dev.triumvir.spring.internal.pools.Drivers;
import dev.triumvir.spring.internal.support.Narayana;
import dev.triumvir.spring.internal.support.SetupException;
import dev.triumvir.xa.Triumvir;
import dev.triumvir.xa.internal.support.Proxies;
import io.agroal.api.AgroalDataSource;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Supplier;
import javax.sql.DataSource;
import javax.sql.XADataSource;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Data sources that come and go while the application runs, such as one for each tenant. The starter provides this
 * bean. Each data source has a pool with the settings below {@code triumvir.pool}, and recovery of its own.
 *
 * <p>Nothing is stored. Every instance adds its data sources at each start, and recovers only those that it has added.
 */
public final class TriumvirDataSources {
    /** Follows the pools. What it returns runs when the pool is removed. */
    interface Observer {
        Runnable added(String name, AgroalDataSource pool);
    }

    private record Entry(AgroalDataSource pool, List<Runnable> atRemoval) {}

    private final Triumvir triumvir;
    private final DataSourcePools pools;
    private final ClassLoader loader;
    private final Map<String, Entry> entries = new ConcurrentHashMap<>();
    private final Set<String> leaving = ConcurrentHashMap.newKeySet();
    private final List<Observer> observers = new ArrayList<>();

    TriumvirDataSources(Triumvir triumvir, DataSourcePools pools, ClassLoader loader) {
        this.triumvir = triumvir;
        this.pools = pools;
        this.loader = loader;
    }

    /**
     * Adds a data source for a JDBC URL. It does not wait for the database.
     *
     * @param name as for {@link #add(String, XADataSource)}
     * @param username may be null
     * @param password may be null
     * @throws IllegalArgumentException if the name is wrong or taken, or no XA driver accepts the URL
     */
    public DataSource add(String name, String url, String username, String password) {
        var defaults = new TriumvirProperties.Xa(null, Map.of());
        var database = new TriumvirProperties.Database(url, username, password, defaults, null, null);
        XADataSource source;
        try {
            source = Drivers.dataSource(name, database, loader);
        } catch (SetupException e) {
            throw new IllegalArgumentException("No XA driver on the class path accepts the URL of " + name, e);
        }
        return add(name, source);
    }

    /**
     * Adds a data source of a driver. Set user and password in it, because recovery connects with it.
     *
     * @param name 1 to 32 letters, digits, {@code _}, {@code .} and {@code -}, the same in all instances
     * @throws IllegalArgumentException if the name is wrong or taken
     */
    public synchronized DataSource add(String name, XADataSource source) {
        if (entries.containsKey(Objects.requireNonNull(name, "name"))) {
            throw new IllegalArgumentException("There is a data source with the name " + name + " already");
        }
        Entry entry = new Entry(pools.pool(name, source, null), new ArrayList<>());
        entries.put(name, entry);
        observers.forEach(observer -> entry.atRemoval().add(observer.added(name, entry.pool())));
        return entry.pool();
    }

    /**
     * Removes a data source, and closes its pool. New transactions there are refused at once. It waits for a limited
     * time for those that use it, and finishes what is prepared there. The name can then be added again.
     *
     * @return false if something is left in the database, which the log then names. Add the data source again to let
     *     recovery finish that
     * @throws IllegalArgumentException if no data source was added under this name, or it is being removed
     */
    public boolean remove(String name) {
        Entry entry;
        synchronized (this) {
            entry = entries.get(name);
            if (entry == null || !leaving.add(name)) {
                throw new IllegalArgumentException(unknown(name));
            }
        }
        try {
            return triumvir.remove(name);
        } finally {
            entry.pool().close();
            synchronized (this) {
                entry.atRemoval().forEach(Runnable::run);
                entries.remove(name);
                leaving.remove(name);
            }
        }
    }

    /** The data source that was added under this name. */
    public Optional<DataSource> find(String name) {
        return Optional.ofNullable(name).map(entries::get).map(Entry::pool);
    }

    /** The names of the data sources that were added, and are not removed. */
    public Set<String> names() {
        return Set.copyOf(entries.keySet());
    }

    /**
     * A data source that takes each connection from the one whose name the supplier returns at that time. Spring's
     * templates keep their first connection for a whole transaction, so do not change the name inside one. While the
     * supplier returns another name, that connection refuses new statements, and the transaction rolls back.
     */
    public DataSource router(Supplier<String> currentName) {
        return new Router(Objects.requireNonNull(currentName, "currentName"));
    }

    synchronized void observe(Observer observer) {
        observers.add(observer);
        entries.forEach((name, entry) -> entry.atRemoval().add(observer.added(name, entry.pool())));
    }

    private static String unknown(String name) {
        return "There is no data source with the name " + name;
    }

    /** Boot's health indicator knows this superclass, and does not ask it for a connection. */
    private final class Router extends AbstractRoutingDataSource {
        private final Supplier<String> currentName;

        Router(Supplier<String> currentName) {
            this.currentName = currentName;
            setTargetDataSources(Map.of());
            initialize();
        }

        @Override
        protected String determineCurrentLookupKey() {
            return currentName.get();
        }

        /** Boot and Hibernate expect an {@code SQLException} if they find no database at the start. */
        @Override
        public Connection getConnection() throws SQLException {
            String name = determineCurrentLookupKey();
            Connection connection =
                    find(name).orElseThrow(() -> new SQLException(unknown(name), "08001")).getConnection();
            return TransactionSynchronizationManager.isSynchronizationActive() ? onlyFor(name, connection) : connection;
        }

        /** Spring may bind the connection to the thread, and then uses it without asking the router again. */
        private Connection onlyFor(String name, Connection connection) {
            return (Connection) Proxies.like(connection, (self, method, arguments) -> {
                if (Statement.class.isAssignableFrom(method.getReturnType()) && isBound(self)) {
                    refuseOtherThan(name);
                }
                return Proxies.forward(connection, method, arguments);
            });
        }

        private boolean isBound(Object connection) {
            return TransactionSynchronizationManager.getResource(this) instanceof ConnectionHolder holder
                    && holder.getConnectionHandle() != null
                    && connection.equals(holder.getConnectionHandle().getConnection());
        }

        /** A supplier may throw while no name is set. */
        private String currentOrNull() {
            try {
                return currentName.get();
            } catch (RuntimeException e) {
                return null;
            }
        }

        private void refuseOtherThan(String name) throws SQLException {
            String current = currentOrNull();
            if (current != null && !current.equals(name)) {
                Narayana.doom();
                throw new SQLException(
                        "A statement for " + current + " would run at " + name + ", whose connection Spring keeps"
                                + " until the transaction ends. Change the name outside the transaction, or take the"
                                + " second data source from TriumvirDataSources.find.",
                        "25000");
            }
        }

        @Override
        public boolean isWrapperFor(Class<?> type) {
            return type.isInstance(this);
        }
    }
}
