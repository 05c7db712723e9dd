package shop;

import dev.triumvir.xa.Saga;
import dev.triumvir.xa.StepRefusedException;
import dev.triumvir.xa.Triumvir;
import java.time.Duration;
import java.util.Map;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.stereotype.Service;
import org.springframework.transaction.annotation.Transactional;

/** Written for the starter of 634e3262. Never change it: every later version must run it. */
@SpringBootApplication
public class Shop {
    private static final String TAKE = "update stock set n = n - ?";
    private static final String INSERT = "insert into orders values (?)";

    @Service
    static class Orders {
        private final JdbcTemplate orders;
        private final JdbcTemplate stock;

        Orders(JdbcTemplate orders, @Qualifier("stock") JdbcTemplate stock) {
            this.orders = orders;
            this.stock = stock;
        }

        @Transactional
        public void place(int number) {
            orders.update(INSERT, number);
            stock.update(TAKE, 1);
        }
    }

    @Bean
    Saga order(Triumvir triumvir, JdbcTemplate orders, @Qualifier("stock") JdbcTemplate stock) {
        return triumvir.saga("order")
                .step("reserve", step -> stock.update(TAKE, 1))
                .undo(step -> stock.update(TAKE, -1))
                .call("charge", call -> call.setResult(call.idempotencyKey()))
                .waitFor("approved", Duration.ofHours(1))
                .step("place", step -> {
                    if (!Boolean.TRUE.equals(step.resultOf("approved"))) {
                        throw new StepRefusedException("not approved");
                    }
                    orders.update(INSERT, step.input("number"));
                })
                .build();
    }

    public static void main(String[] args) throws Exception {
        var application = new SpringApplication(Shop.class);
        application.setDefaultProperties(Map.of(
                "spring.application.name", "shop",
                "spring.transaction.default-timeout", "4m",
                "spring.datasource.url", "${orders}",
                "spring.datasource.username", "${role}",
                "triumvir.datasources.stock.url", "${stock}",
                "triumvir.datasources.stock.username", "${role}",
                "triumvir.replicas", "${replicas}",
                "triumvir.commit-timeout", "3m",
                "triumvir.recovery.delay", "3m",
                "triumvir.pool.acquisition-timeout", "3m"));
        try (var context = application.run(args)) {
            context.getBean(Orders.class).place(1);
            Saga order = context.getBean(Saga.class);
            for (int number : new int[] {2, 3}) {
                String key = Integer.toString(number);
                order.start(key, Map.of("number", number));
                order.signal(key, "approved", number == 2);
                System.out.println("order " + key + " is " + order.await(key, Duration.ofMinutes(3)).state());
            }
        }
    }
}
