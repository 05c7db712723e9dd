package dev.triumvir.spring;

import static dev.triumvir.spring.Servers.having;
import static java.sql.ResultSet.CONCUR_UPDATABLE;
import static java.sql.ResultSet.TYPE_FORWARD_ONLY;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.springframework.core.NestedExceptionUtils.getMostSpecificCause;

import com.zaxxer.hikari.HikariDataSource;
import dev.triumvir.junit.internal.Await;
import dev.triumvir.servers.Database;
import dev.triumvir.spring.internal.guard.JdbcGuard;
import dev.triumvir.xa.internal.support.Proxies;
import jakarta.transaction.Status;
import jakarta.transaction.UserTransaction;
import java.lang.reflect.InvocationHandler;
import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.List;
import java.util.function.Supplier;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.BadSqlGrammarException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DelegatingDataSource;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;
import org.springframework.util.ClassUtils;

/** A pool without XA may appear after the start. Inside a transaction, the application can only read from it. */
class PrivatePoolTest {
    /** Its pool has one connection, so a setting that is left behind shows. */
    static final class Reports implements AutoCloseable {
        private final HikariDataSource pool = new HikariDataSource();
        final JdbcTemplate template = new JdbcTemplate(pool);

        Reports(Database server, String name) {
            pool.setJdbcUrl(server.url(name));
            pool.setUsername(server.user());
            pool.setMaximumPoolSize(1);
        }

        @Override
        public void close() {
            pool.close();
        }
    }

    @Test
    void readsPassAndWritesAreRefusedOnlyInsideATransaction() throws SQLException {
        try (Shop shop = Shop.builder().start();
                Reports ordersReports = new Reports(Servers.orders(), "orders");
                Reports stockReports = new Reports(Servers.stock(), "stock")) {
            JdbcTemplate orders = ordersReports.template;
            orders.execute("create function add_order(n int) returns int language sql "
                    + "as 'insert into orders values (n) returning id'");
            orders.execute("create procedure put_order(n int) language sql as 'insert into orders values (n)'");
            check(
                    shop,
                    orders,
                    "orders",
                    "with added as (insert into orders values (%d) returning id) select * from added",
                    "select add_order(%d)",
                    "commit; select add_order(%d)",
                    "call put_order(%d)");
            JdbcTemplate stock = stockReports.template;
            stock.execute("create function add_stock(n int) returns int "
                    + "begin insert into stock values (n); return n; end");
            stock.execute("create procedure put_stock(n int) insert into stock values (n)");
            check(shop, stock, "stock", "select add_stock(%d)", "call put_stock(%d)", "truncate stock");

            JdbcTemplate other = new JdbcTemplate(ofAnotherProduct(ordersReports.pool));
            check(
                    shop,
                    other,
                    "orders",
                    "with added as (insert into orders values (%d) returning id) select * from added",
                    "/* select */ call put_order(%d)",
                    "select 1; truncate orders");
            int undone = Servers.nextNumber();
            shop.transactions.required(() -> other.queryForList("select add_order(?), 'insert'", undone));
            assertThat(having(undone)).isEmpty();
        }
    }

    /** The starter does not know how to make its server refuse writes. */
    private static DataSource ofAnotherProduct(DataSource pool) {
        return new DelegatingDataSource(pool) {
            @Override
            public Connection getConnection() throws SQLException {
                Connection connection = super.getConnection();
                DatabaseMetaData data =
                        answering(DatabaseMetaData.class, connection.getMetaData(), "getDatabaseProductName", "Other");
                return answering(Connection.class, connection, "getMetaData", data);
            }
        };
    }

    private static <T> T answering(Class<T> type, T target, String name, Object answer) {
        InvocationHandler handler = (self, method, arguments) ->
                method.getName().equals(name) ? answer : Proxies.forward(target, method, arguments);
        return type.cast(Proxies.of(target, handler, type));
    }

    private static void check(Shop shop, JdbcTemplate plain, String table, String... writes) throws SQLException {
        String insert = "insert into " + table + " values (%d)";
        String count = "select count(*) from " + table;
        int never = Servers.nextNumber();
        for (JdbcTemplate template : List.of(
                plain,
                new JdbcTemplate(new LazyConnectionDataSourceProxy(plain.getDataSource())),
                new JdbcTemplate(new TransactionAwareDataSourceProxy(plain.getDataSource())))) {
            int placed = Servers.nextNumber();
            int suspended = Servers.nextNumber();
            int afterwards = Servers.nextNumber();
            shop.transactions.required(() -> {
                assertThatThrownBy(() -> template.queryForList("select * from missing"))
                        .isInstanceOf(BadSqlGrammarException.class);
                template.queryForList(count);
                shop.place(placed);
                shop.transactions.notSupported(() -> template.update(insert.formatted(suspended)));
                template.queryForList(count);
                TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                    @Override
                    public void afterCommit() {
                        plain.update(insert.formatted(afterwards));
                    }
                });
            });
            assertThat(having(placed)).hasSize(2);
            assertThat(having(suspended)).containsExactly(table);
            assertThat(having(afterwards)).containsExactly(table);

            refused(shop, () -> template.update(insert.formatted(never)));
            refused(shop, () -> {
                template.queryForList(count);
                shop.transactions.requiresNew(() -> template.queryForList(count));
                template.update(insert.formatted(never));
            });
        }
        refused(shop, () -> plain.queryForList(insert.formatted(never) + " returning id"));
        JdbcTemplate byRow = new JdbcTemplate(plain.getDataSource());
        byRow.setFetchSize(1);
        refused(shop, () -> {
            byRow.query("select * from " + table, row -> {
                shop.transactions.requiresNew(() -> {});
            });
            byRow.update(insert.formatted(never));
        });
        for (String write : writes) {
            refused(shop, () -> plain.execute(write.formatted(never)));
        }
        refused(shop, () -> plain.execute((Connection connection) -> {
            connection.setAutoCommit(true);
            try (Statement statement = connection.createStatement()) {
                return statement.execute(insert.formatted(never));
            }
        }));
        refused(shop, () -> plain.batchUpdate(insert.formatted(never), insert.formatted(never)));
        refused(shop, () -> plain.execute((Connection connection) -> {
            try (Statement statement = connection.createStatement(TYPE_FORWARD_ONLY, CONCUR_UPDATABLE);
                    ResultSet rows = statement.executeQuery("select id from " + table)) {
                rows.moveToInsertRow();
                rows.updateInt(1, never);
                rows.insertRow();
                return null;
            }
        }));
        assertThatThrownBy(() -> shop.transactions.required(
                        () -> assertThatThrownBy(() -> plain.update(insert.formatted(never)))))
                .isInstanceOf(UnexpectedRollbackException.class);
        TransactionTemplate local = new TransactionTemplate(new DataSourceTransactionManager(plain.getDataSource()));
        shop.transactions.required(() -> local.executeWithoutResult(status -> plain.queryForList(count)));
        refused(shop, () -> local.executeWithoutResult(status -> plain.update(insert.formatted(never))));
        assertThat(having(never)).isEmpty();

        plain.update(insert.formatted(never));
        assertThat(having(never)).containsExactly(table);
    }

    static void refused(Shop shop, Runnable work) {
        assertThat(getMostSpecificCause(assertThatThrownBy(() -> shop.transactions.required(work)).actual()))
                .hasMessageFindingMatch("(?i)read.only transaction|may only read");
    }

    static class OwnTransactions {
        @Bean
        Supplier<UserTransaction> beginner(UserTransaction transaction) {
            return () -> transaction;
        }
    }

    /** The entity manager of a persistence unit can keep a guarded connection for that long. */
    @Test
    void theGuardSeesEachTransactionAndKeepsTheWorkBeforeIt() throws Exception {
        try (Shop shop = Shop.builder().with(OwnTransactions.class).start();
                Reports ordersReports = new Reports(Servers.orders(), "orders");
                Reports stockReports = new Reports(Servers.stock(), "stock")) {
            UserTransaction transaction = shop.context.getBean(UserTransaction.class);
            for (String table : List.of("orders", "stock")) {
                DataSource pool = table.equals("orders") ? ordersReports.pool : stockReports.pool;
                for (boolean autoCommit : List.of(true, false)) {
                    try (var connection = (Connection) JdbcGuard.of(pool.getConnection(), pool, () -> true)) {
                        connection.setAutoCommit(autoCommit);
                        checkAround(transaction, connection, table);
                    }
                }
            }
            JdbcTemplate orders = ordersReports.template;
            int never = Servers.nextNumber();
            refused(shop, () -> orders.execute((Connection connection) -> {
                try (Statement statement = ((Connection) connection.unwrap(driversClass())).createStatement()) {
                    return statement.execute("insert into orders values (" + never + ")");
                }
            }));
            assertThatThrownBy(() -> shop.transactions.withinOneSecond(() -> {
                        Await.until("the timeout", () -> transaction.getStatus() == Status.STATUS_ROLLEDBACK);
                        orders.update("insert into orders values (?)", never);
                    }))
                    .hasStackTraceContaining("read-only transaction");
            assertThat(having(never)).isEmpty();
        }
    }

    private static Class<?> driversClass() {
        return ClassUtils.resolveClassName("org.postgresql.jdbc.PgConnection", null);
    }

    /** The connection and its statement are older than the transaction. */
    private static void checkAround(UserTransaction transaction, Connection connection, String table) throws Exception {
        int before = Servers.nextNumber();
        int never = Servers.nextNumber();
        int after = Servers.nextNumber();
        boolean autoCommit = connection.getAutoCommit();
        try (PreparedStatement insert = connection.prepareStatement("insert into " + table + " values (?)");
                Statement query = connection.createStatement()) {
            insert.setInt(1, before);
            insert.execute();
            transaction.begin();
            try {
                assertThat(query.executeQuery("select * from " + table + " where id = " + before).next()).isTrue();
                assertThat(connection.getAutoCommit()).isEqualTo(autoCommit);
                insert.setInt(1, never);
                assertThatThrownBy(insert::execute).hasMessageFindingMatch("(?i)read.only|only read");
                assertThat(transaction.getStatus()).isEqualTo(Status.STATUS_MARKED_ROLLBACK);
            } finally {
                transaction.rollback();
            }
            insert.setInt(1, after);
            insert.execute();
        }
        if (!autoCommit) {
            connection.commit();
        }
        assertThat(having(before)).containsExactly(table);
        assertThat(having(never)).isEmpty();
        assertThat(having(after)).containsExactly(table);
    }
}
