import java.sql.DriverManager;

/** Prepares an order with JDBC: java WithJdbc NUMBER FIRST LAST */
final class WithJdbc {
    public static void main(String[] args) throws Exception {
        try (var orders = DriverManager.getConnection(Settings.ORDERS)) {
            orders.setAutoCommit(false);
            var statement = orders.createStatement();
            statement.execute(args[1]);
            statement.execute("insert into placed_orders values (" + args[0] + ", 'book')");
            statement.execute(args[2]);
        }
    }
}
