package shop;

import dev.triumvir.xa.Triumvir;
import jakarta.transaction.TransactionManager;
import java.nio.file.Path;
import java.sql.PreparedStatement;
import javax.sql.XAConnection;
import org.postgresql.xa.PGXADataSource;

/** Places an order in two databases with JTA, without Spring. The arguments are NUMBER and ITEM. */
public final class Shop {
    static void placeOrder(TransactionManager manager, XAConnection orders, XAConnection stock, int number, String item)
            throws Exception {
        manager.begin();
        try {
            update(manager, orders, "insert into placed_orders values (?, ?)", number, item);
            String take = "update items set in_stock = in_stock - 1 where name = ? and in_stock > 0";
            if (update(manager, stock, take, item) == 0) {
                throw new IllegalStateException(item + " is out of stock");
            }
        } catch (Exception e) {
            manager.rollback();
            throw e;
        }
        manager.commit();
    }

    /** In a service, a pool enlists the connection. */
    private static int update(TransactionManager manager, XAConnection connection, String sql, Object... values)
            throws Exception {
        if (!manager.getTransaction().enlistResource(connection.getXAResource())) {
            throw new IllegalStateException("cannot enlist; Narayana has logged why");
        }
        try (PreparedStatement statement = connection.getConnection().prepareStatement(sql)) {
            for (int i = 0; i < values.length; i++) {
                statement.setObject(i + 1, values[i]);
            }
            return statement.executeUpdate();
        }
    }

    public static void main(String[] args) throws Exception {
        TransactionManager manager = narayanaWithoutLog();
        String credentials = System.getenv("TRIUMVIR_CREDENTIALS");
        try (Triumvir triumvir = Triumvir.builder()
                .applicationName("shop")
                .replicas(variable("TRIUMVIR_REPLICAS", "127.0.0.1:7501,127.0.0.1:7502,127.0.0.1:7503"))
                .tls(credentials == null ? null : Path.of(credentials))
                .build()) {
            XAConnection orders = triumvir.wrap("orders", database("orders")).getXAConnection();
            XAConnection stock = triumvir.wrap("stock", database("stock")).getXAConnection();
            try {
                placeOrder(manager, orders, stock, Integer.parseInt(args[0]), args[1]);
            } finally {
                orders.close();
                stock.close();
            }
        }
    }

    private static TransactionManager narayanaWithoutLog() {
        System.setProperty("CoreEnvironmentBean.nodeIdentifier", "triumvir"); // the same in all instances
        System.setProperty(
                "CoreEnvironmentBean.processImplementationClassName",
                "com.arjuna.ats.internal.arjuna.utils.UuidProcessId");
        System.setProperty("CoordinatorEnvironmentBean.transactionStatusManagerEnable", "false");
        System.setProperty(
                "ObjectStoreEnvironmentBean.objectStoreType",
                "com.arjuna.ats.internal.arjuna.objectstore.VolatileStore");
        return com.arjuna.ats.jta.TransactionManager.transactionManager();
    }

    private static PGXADataSource database(String name) {
        var source = new PGXADataSource();
        source.setUrl("jdbc:postgresql://%s:%s/%s"
                .formatted(variable("PGHOST", "localhost"), variable("PGPORT", "5432"), name));
        source.setUser(variable("PGUSER", System.getProperty("user.name")));
        return source;
    }

    private static String variable(String name, String otherwise) {
        return System.getenv().getOrDefault(name, otherwise);
    }
}
