package dev.triumvir.spring;

import static dev.triumvir.spring.Servers.having;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import com.zaxxer.hikari.HikariDataSource;
import dev.triumvir.servers.Database;
import jakarta.transaction.UserTransaction;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.List;
import java.util.function.Supplier;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/** A bean may keep a pool without XA behind a template. Inside a transaction, it can only read from it. */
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

    static class Pools {
        @Bean
        Reports ordersReports() {
            return new Reports(Servers.orders(), "orders");
        }

        @Bean
        Reports stockReports() {
            return new Reports(Servers.stock(), "stock");
        }
    }

    @Test
    void readsPassAndWritesAreRefusedOnlyInsideATransaction() throws SQLException {
        try (Shop shop = Shop.builder().with(Pools.class).start()) {
            JdbcTemplate orders = shop.context.getBean("ordersReports", Reports.class).template;
            orders.execute("create function add_order(n int) returns int language sql "
                    + "as 'insert into orders values (n) returning id'");
            orders.execute("create procedure put_order(n int) language sql as 'insert into orders values (n)'");
            check(
                    shop,
                    orders,
                    "orders",
                    "with added as (insert into orders values (%d) returning id) select * from added",
                    "select add_order(%d)",
                    "call put_order(%d)");
            JdbcTemplate stock = shop.context.getBean("stockReports", Reports.class).template;
            stock.execute("create function add_stock(n int) returns int "
                    + "begin insert into stock values (n); return n; end");
            stock.execute("create procedure put_stock(n int) insert into stock values (n)");
            check(shop, stock, "stock", "select add_stock(%d)", "call put_stock(%d)", "truncate stock");
        }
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
        TransactionTemplate local = new TransactionTemplate(new DataSourceTransactionManager(plain.getDataSource()));
        shop.transactions.required(() -> local.executeWithoutResult(status -> plain.queryForList(count)));
        refused(shop, () -> local.executeWithoutResult(status -> plain.update(insert.formatted(never))));
        assertThat(having(never)).isEmpty();

        plain.update(insert.formatted(never));
        assertThat(having(never)).containsExactly(table);
    }

    static void refused(Shop shop, Runnable work) {
        assertThatThrownBy(() -> shop.transactions.required(work))
                .rootCause()
                .hasMessageFindingMatch("(?i)read.only transaction");
    }

    static class OwnTransactions {
        @Bean
        Supplier<UserTransaction> beginner(UserTransaction transaction) {
            return () -> transaction;
        }
    }

    @Test
    @Tag("long")
    void theStartIsRefusedIfTheApplicationBeginsTransactionsWithoutSpring() {
        assertThatThrownBy(() -> Shop.builder().with(Pools.class).with(OwnTransactions.class).run().close())
                .isInstanceOf(SetupException.class)
                .hasMessageContaining("ordersReports, stockReports");
    }
}
