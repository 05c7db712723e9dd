package shop;

import dev.triumvir.xa.Outbox;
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

/** Written for the starter of ebf3a2f2. Never change it: every later version must run it. */
@SpringBootApplication
public class Shop {
    private static final String TAKE = "update stock set n = n - ?";
    private static final String INSERT = "insert into orders values (?)";

    @Service
    static class Orders {
        private final JdbcTemplate orders;
        private final JdbcTemplate stock;
        private final Outbox outbox;

        Orders(JdbcTemplate orders, @Qualifier("stock") JdbcTemplate stock, Outbox outbox) {
            this.orders = orders;
            this.stock = stock;
            this.outbox = outbox;
        }

        @Transactional
        public void place(int number) {
            orders.update(INSERT, number);
            stock.update(TAKE, 1);
        }

        @Transactional
        public void answer(String key, String answer) {
            outbox.signal("order", key, answer, null);
        }
    }

    @Bean
    Saga order(Triumvir triumvir, JdbcTemplate orders, @Qualifier("stock") JdbcTemplate stock) {
        return triumvir.saga("order")
                .version(1)
                .local("reserve", stock.getDataSource(), step -> stock.update(TAKE, 1))
                .undo(step -> stock.update(TAKE, -1))
                .waitFor("answer")
                .signals("approved", "declined")
                .call("decide", call -> {
                    if (call.visit() == 1) {
                        call.goTo("decide");
                        call.wakeAfter(Duration.ofMillis(10));
                    } else if ("approved".equals(((Map<?, ?>) call.resultOf("answer")).get("signal"))) {
                        call.goTo("place");
                    }
                })
                .attempts(100)
                .call("decline", call -> {
                    throw new StepRefusedException("not approved");
                })
                .local("place", orders.getDataSource(), step -> orders.update(INSERT, step.input("number")))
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
            Orders orders = context.getBean(Orders.class);
            orders.place(1);
            Saga order = context.getBean(Saga.class);
            for (int number : new int[] {2, 3}) {
                String key = Integer.toString(number);
                order.start(key, Map.of("number", number));
                orders.answer(key, number == 2 ? "approved" : "declined");
                System.out.println("order " + key + " is " + order.await(key, Duration.ofMinutes(3)).state());
            }
        }
    }
}
