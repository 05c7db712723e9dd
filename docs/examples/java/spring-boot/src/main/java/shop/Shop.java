package shop;

import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.annotation.Transactional;

/** Places an order in two databases with Spring Boot. The arguments are NUMBER and ITEM. */
@SpringBootApplication
public class Shop {
    private final JdbcTemplate orders;
    private final JdbcTemplate stock;

    Shop(JdbcTemplate orders, @Qualifier("stock") JdbcTemplate stock) {
        this.orders = orders;
        this.stock = stock;
    }

    @Transactional
    public void placeOrder(int number, String item) {
        orders.update("insert into placed_orders values (?, ?)", number, item);
        if (stock.update("update items set in_stock = in_stock - 1 where name = ? and in_stock > 0", item) == 0) {
            throw new IllegalStateException(item + " is out of stock");
        }
    }

    public static void main(String[] args) {
        try (var context = SpringApplication.run(Shop.class)) {
            context.getBean(Shop.class).placeOrder(Integer.parseInt(args[0]), args[1]);
        }
    }
}
