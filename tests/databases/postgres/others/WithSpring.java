import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.transaction.support.TransactionTemplate;

/** Prepares an order with Spring: java WithSpring NUMBER FIRST LAST */
final class WithSpring {
    public static void main(String[] args) {
        var source = new DriverManagerDataSource(Settings.ORDERS);
        var jdbc = new JdbcTemplate(source);
        new TransactionTemplate(new DataSourceTransactionManager(source)).execute(_ -> {
            jdbc.execute(args[1]);
            jdbc.update("insert into placed_orders values (?, 'book')", Integer.parseInt(args[0]));
            jdbc.execute(args[2]);
            return null;
        });
    }
}
