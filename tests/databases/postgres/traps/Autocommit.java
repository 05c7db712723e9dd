import java.sql.DriverManager;

/** Sends PREPARE TRANSACTION without setAutoCommit(false): java Autocommit NUMBER */
final class Autocommit {
    public static void main(String[] args) throws Exception {
        try (var orders = DriverManager.getConnection(Settings.ORDERS)) {
            var statement = orders.createStatement();
            statement.execute("insert into placed_orders values (" + args[0] + ", 'trap')");
            statement.execute("PREPARE TRANSACTION 'trap/java'");
        }
    }
}
