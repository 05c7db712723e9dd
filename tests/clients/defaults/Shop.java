package shop;

import dev.triumvir.spring.UnknownOutcomeException;
import dev.triumvir.xa.Outcome;
import dev.triumvir.xa.Triumvir;
import dev.triumvir.xa.TriumvirException;
import java.util.Scanner;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.annotation.Transactional;

/** Places an order for each line {@code NUMBER ITEM} of its input, with the default settings. */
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
        stock.update("update items set in_stock = in_stock - 1 where name = ?", item);
    }

    /** Handles a transient failure and an unknown outcome as docs/use/java.md teaches. */
    private static String answer(Shop shop, Triumvir triumvir, int number, String item) {
        while (true) {
            try {
                shop.placeOrder(number, item);
                return "order placed";
            } catch (UnexpectedRollbackException e) {
                if (!(e.getCause() instanceof TriumvirException cause && cause.isTransient())) {
                    return "order failed: " + e.getMostSpecificCause();
                }
            } catch (UnknownOutcomeException e) {
                Outcome outcome = e.transactionId().map(triumvir::abort).orElse(Outcome.UNKNOWN);
                if (outcome != Outcome.ROLLED_BACK) {
                    return outcome == Outcome.COMMITTED ? "order placed" : "order failed: " + e;
                }
            }
        }
    }

    public static void main(String[] args) {
        try (var context = SpringApplication.run(Shop.class); var input = new Scanner(System.in)) {
            var triumvir = context.getBean(Triumvir.class);
            while (input.hasNext()) {
                System.out.println(answer(context.getBean(Shop.class), triumvir, input.nextInt(), input.next()));
            }
        }
    }
}
