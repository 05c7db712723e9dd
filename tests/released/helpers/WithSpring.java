import java.util.List;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.transaction.support.TransactionTemplate;

/** Places an order in two databases with Spring: java WithSpring NUMBER ITEM */
public final class WithSpring {
    /** In your service, these are beans. Use no JTA and no XADataSource. */
    private record Database(JdbcTemplate jdbc, TransactionTemplate transaction) {
        static Database open(String name) {
            var source = new DriverManagerDataSource(Settings.url(name));
            var manager = new DataSourceTransactionManager(source);
            return new Database(new JdbcTemplate(source), new TransactionTemplate(manager));
        }
    }

    private static final Database ORDERS = Database.open("orders");
    private static final Database STOCK = Database.open("stock");

    static void placeOrder(Triumvir triumvir, int number, String item) throws Exception {
        triumvir.transact(List.of("orders", "stock"), transaction -> {
            ORDERS.transaction().execute(status -> {
                ORDERS.jdbc().execute(transaction.first().get("orders"));
                ORDERS.jdbc().update("insert into placed_orders values (?, ?)", number, item);
                ORDERS.jdbc().execute(transaction.last().get("orders"));
                return null;
            });
            STOCK.transaction().execute(status -> {
                STOCK.jdbc().execute(transaction.first().get("stock"));
                int taken = STOCK.jdbc().update(
                        "update items set in_stock = in_stock - 1 where name = ? and in_stock > 0",
                        item);
                if (taken == 0) {
                    throw new IllegalStateException(item + " is out of stock");
                }
                STOCK.jdbc().execute(transaction.last().get("stock"));
                return null;
            });
        });
    }

    public static void main(String[] args) throws Exception {
        placeOrder(Settings.triumvir(), Integer.parseInt(args[0]), args[1]);
    }
}
