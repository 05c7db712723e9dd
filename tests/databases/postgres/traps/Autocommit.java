import java.sql.DriverManager;

/** Sends PREPARE TRANSACTION without setAutoCommit(false): java Autocommit NUMBER */
final class Autocommit {
    public static void main(String[] args) throws Exception {
        try (var orders = DriverManager.getConnection(Settings.url("orders"))) {
            var statement = orders.createStatement();
            statement.execute("insert into placed_orders values (" + args[0] + ", 'trap')");
            statement.execute("PREPARE TRANSACTION 'trap/java'");
        }
    }
}
