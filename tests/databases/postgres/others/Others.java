import java.sql.DriverManager;
import java.util.List;
import java.util.Map;

/** Commits an order together with a key at another participant: java Others NUMBER PARTICIPANT */
final class Others {
    public static void main(String[] args) throws Exception {
        var insert = "begin; insert into placed_orders values (" + args[0] + ", 'book'); ";
        var put = Map.of("put", Map.of("key", args[0], "value", "book"));
        Triumvir.Work work = transaction -> {
            try (var orders = DriverManager.getConnection(Settings.url("orders"))) {
                orders.createStatement().execute(insert + transaction.prepare().get("orders"));
            }
        };
        var other = Map.of("at", args[1], "operations", List.of(put));
        Settings.triumvir().transact(List.of("orders"), work, other);
    }
}
