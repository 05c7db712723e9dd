package shop;

import javax.sql.DataSource;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.stereotype.Service;
import org.springframework.transaction.annotation.Transactional;

/** The transaction that is measured. */
@Service
class Checkout {
    private final JdbcTemplate orders;
    private final JdbcTemplate stock;

    Checkout(DataSource orders, DataSource stock) {
        this.orders = new JdbcTemplate(orders);
        this.stock = new JdbcTemplate(stock);
    }

    @Transactional
    public void place(int item) {
        orders.update("insert into orders (item) values (?)", item);
        stock.update("update stock set sold = sold + 1 where item = ?", item);
    }
}
