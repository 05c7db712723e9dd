package dev.triumvir.crash.app;

import dev.triumvir.xa.Triumvir;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.concurrent.locks.LockSupport;
import javax.sql.DataSource;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.Configuration;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.support.TransactionTemplate;

/** An application without brokers. For each line of the file {@code orders}, it adds a row to every database. */
@Configuration(proxyBeanMethods = false)
@EnableAutoConfiguration
public class Clerk {
    private static final long PAUSE_NANOS = 50_000_000;

    public static void main(String[] arguments) throws IOException {
        var beans = SpringApplication.run(Clerk.class, arguments);
        Steps.watch(beans.getBean(Triumvir.class));
        var transactions = new TransactionTemplate(beans.getBean(PlatformTransactionManager.class));
        List<JdbcTemplate> databases = beans.getBeansOfType(DataSource.class).values().stream()
                .map(JdbcTemplate::new)
                .toList();
        System.out.println("## ready");
        Path file = Path.of("orders");
        for (int taken = 0; ; LockSupport.parkNanos(PAUSE_NANOS)) {
            String text = Files.exists(file) ? Files.readString(file) : "";
            List<String> orders =
                    text.substring(0, text.lastIndexOf('\n') + 1).lines().toList();
            for (String order : orders.subList(taken, orders.size())) {
                new Thread(() -> place(order, transactions, databases)).start();
            }
            taken = orders.size();
        }
    }

    /** Retries until an attempt has committed. */
    private static void place(String order, TransactionTemplate transactions, List<JdbcTemplate> databases) {
        while (true) {
            try {
                transactions.executeWithoutResult(status -> {
                    String attempt = Steps.begin(order);
                    databases.forEach(database -> database.update("insert into attempts values (?)", attempt));
                    Steps.reach("worked");
                });
                return;
            } catch (RuntimeException e) {
                System.out.println(order + " has failed: " + e);
                LockSupport.parkNanos(PAUSE_NANOS);
            }
        }
    }
}
