package dev.triumvir.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import dev.triumvir.servers.MySql;
import java.sql.Connection;
import java.sql.Statement;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.springframework.dao.DataAccessException;

@Tag("long")
class MySqlTest {
    /** The pool closes the running statement before Triumvir closes the connection. That must not wait for the lock. */
    @Test
    void theTimeoutEndsTheWaitForALock() throws Exception {
        try (MySql server = MySql.start("--innodb-lock-wait-timeout=3600")) {
            server.create("stock");
            server.execute("stock", "create table stock (id int primary key)");
            int number = Servers.nextNumber();
            try (Shop shop = Shop.builder()
                    .set("triumvir.datasources.stock.url", server.url("stock"))
                    .set("triumvir.datasources.stock.username", server.user())
                    .start()) {
                try (Connection holder = server.connect("stock");
                        Statement statement = holder.createStatement()) {
                    holder.setAutoCommit(false);
                    statement.execute("insert into stock values (" + number + ")");
                    assertThatThrownBy(() -> shop.transactions.withinOneSecond(() -> {
                                shop.stock.execute("select 1");
                                shop.place(number);
                            }))
                            .isInstanceOf(DataAccessException.class);
                    holder.rollback();
                }
                shop.transactions.required(() -> shop.place(number));
            }
            assertThat(server.query("stock", "select id from stock")).containsExactly(String.valueOf(number));
        }
    }

    @Test
    void aPoolWithoutXaOnlyReadsInsideATransaction() throws Exception {
        try (MySql server = MySql.start();
                Shop shop = Shop.builder().start()) {
            server.create("stock");
            try (PrivatePoolTest.Reports reports = new PrivatePoolTest.Reports(server, "stock")) {
                reports.template.execute("create table stock (id int primary key)");
                shop.transactions.required(() -> reports.template.queryForList("select * from stock"));
                PrivatePoolTest.refused(shop, () -> reports.template.update("insert into stock values (1)"));
                reports.template.update("insert into stock values (2)");
            }
            assertThat(server.query("stock", "select id from stock")).containsExactly("2");
        }
    }
}
