import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.util.List;

/** Places an order in two databases with JDBC: java WithJdbc NUMBER ITEM */
public final class WithJdbc {
    private interface Work {
        void run(Connection connection) throws SQLException;
    }

    /** Does the work in a transaction and prepares it. */
    private static void prepared(Triumvir.Transaction transaction, String database, Work work)
            throws SQLException {
        try (Connection connection = DriverManager.getConnection(Settings.url(database))) {
            connection.setAutoCommit(false);
            connection.createStatement().execute(transaction.first().get(database));
            work.run(connection);
            connection.createStatement().execute(transaction.last().get(database));
        }
    }

    static void placeOrder(Triumvir triumvir, int number, String item) throws Exception {
        triumvir.transact(List.of("orders", "stock"), transaction -> {
            prepared(transaction, "orders", orders -> {
                var insert = orders.prepareStatement("insert into placed_orders values (?, ?)");
                insert.setInt(1, number);
                insert.setString(2, item);
                insert.executeUpdate();
            });
            prepared(transaction, "stock", stock -> {
                var take = stock.prepareStatement(
                        "update items set in_stock = in_stock - 1 where name = ? and in_stock > 0");
                take.setString(1, item);
                if (take.executeUpdate() == 0) {
                    throw new IllegalStateException(item + " is out of stock");
                }
            });
        });
    }

    public static void main(String[] args) throws Exception {
        placeOrder(Settings.triumvir(), Integer.parseInt(args[0]), args[1]);
    }
}
