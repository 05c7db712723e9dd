package dev.triumvir.spring.internal.guard;

import dev.triumvir.spring.internal.pools.DataSourcePool;
import dev.triumvir.spring.internal.pools.DataSourcePools;
import java.lang.reflect.Method;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.function.BooleanSupplier;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.springframework.core.env.Environment;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.jdbc.datasource.DataSourceUtils;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ReflectionUtils;

/** What the checks must know about data sources. */
public record DataSourceKind(DataSourcePools pools, Environment environment) implements Sources.Kind {
    @Override
    public Class<?> type() {
        return DataSource.class;
    }

    @Override
    public String advice() {
        return "Remove that data source, and declare the database below spring.datasource if it is the main one, "
                + "or else below triumvir.datasources. A router or another bean may hold the results of "
                + "XADataSourceWrapper.wrapDataSource(...).";
    }

    @Override
    public boolean enlists(Object source) {
        return source instanceof DataSourcePool.Handle;
    }

    @Override
    public boolean isWrapped(Object source) {
        return pools.hasWrapped(source);
    }

    @Override
    public boolean passesOn(Object source) {
        try {
            return source instanceof AbstractRoutingDataSource || DataSourcePool.isBehind((DataSource) source);
        } catch (SQLException | RuntimeException e) {
            return false;
        }
    }

    @Override
    public boolean leadsToXa(Object source) {
        try {
            if (source instanceof AbstractRoutingDataSource router) {
                return Stream.concat(
                                router.getResolvedDataSources().values().stream(),
                                Stream.ofNullable(router.getResolvedDefaultDataSource()))
                        .allMatch(this::leadsToXa);
            }
            return DataSourcePool.isBehind((DataSource) source);
        } catch (SQLException | RuntimeException e) {
            return false;
        }
    }

    /** After a suspension, Spring has a holder that has given its connection back. */
    @Override
    public void bindEarly(Object source, Object holder, BooleanSupplier isOutsider) {
        boolean isEmpty =
                holder == null || (holder instanceof ConnectionHolder it && it.getConnectionHandle() == null);
        if (isEmpty && BindingCheck.isAskedBy("doGetConnection")) {
            DataSourceUtils.getConnection((DataSource) source);
            ConnectionHolder bound = (ConnectionHolder) TransactionSynchronizationManager.getResource(source);
            bound.released();
            if (holder != null) {
                guardBinding(source, bound, isOutsider);
            }
        }
    }

    @Override
    public boolean guardBinding(Object source, Object holder, BooleanSupplier isOutsider) {
        if (!(holder instanceof ConnectionHolder it)) {
            return false;
        }
        Connection connection = it.getConnectionHandle() == null ? null : it.getConnection();
        if (connection != null && !JdbcGuard.isKnownToBeSafe(connection) && isOutsider.getAsBoolean()) {
            Method setter = ReflectionUtils.findMethod(ConnectionHolder.class, "setConnection", Connection.class);
            ReflectionUtils.makeAccessible(setter);
            ReflectionUtils.invokeMethod(setter, it, JdbcGuard.of(connection, source, () -> true));
        }
        return true;
    }

    @Override
    public boolean hasSettings() {
        return Stream.of("url", "jndi-name", "xa.data-source-class-name")
                .anyMatch(key -> environment.containsProperty("spring.datasource." + key));
    }
}
