package sagas;

import dev.triumvir.xa.Saga;
import dev.triumvir.xa.StepRefusedException;
import dev.triumvir.xa.Triumvir;
import java.time.Duration;
import java.util.List;
import javax.sql.DataSource;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.JdbcTemplate;

/** Two services run the steps of one saga, each in its own database. They never call each other. */
public class SeveralServices {
    @EnableAutoConfiguration
    static class OrderService {
        @Bean
        Saga purchase(Triumvir triumvir, DataSource source, JdbcTemplate db) {
            db.execute("create table if not exists purchases (id text primary key, state text)");
            String insert = "insert into purchases values (?, 'pending')";
            String setState = "update purchases set state = ? where id = ?";
            return triumvir.saga("purchase")
                    .version(1)
                    .local("create", source, step -> db.update(insert, step.sagaKey()))
                    .undo(step -> db.update(setState, "rejected", step.sagaKey()))
                    .elsewhere("reserve")
                    .local("approve", source, step -> db.update(setState, "approved", step.sagaKey()))
                    .build();
        }
    }

    @EnableAutoConfiguration
    static class StockService {
        @Bean
        Saga purchase(Triumvir triumvir, @Qualifier("stock") DataSource source, @Qualifier("stock") JdbcTemplate db) {
            db.execute("create table if not exists shelf (item, n) as values ('book', 1)");
            return triumvir.saga("purchase")
                    .version(1)
                    .elsewhere("create")
                    .local("reserve", source, step -> {
                        if (db.update("update shelf set n = n - 1 where item = ? and n > 0", step.input()) == 0) {
                            throw new StepRefusedException("sold out");
                        }
                    })
                    .undo(step -> db.update("update shelf set n = n + 1 where item = ?", step.input()))
                    .elsewhere("approve")
                    .build();
        }
    }

    /** In production, each service is a program of its own. */
    public static void main(String[] args) throws Exception {
        var stock = SpringApplication.run(StockService.class, args);
        try (stock; var orders = SpringApplication.run(OrderService.class, args)) {
            Saga purchase = orders.getBean(Saga.class);
            for (String customer : List.of("ann", "bob")) {
                purchase.start(customer, "book");
                System.out.println(purchase.await(customer, Duration.ofMinutes(3)));
            }
        }
    }
}
