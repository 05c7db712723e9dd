package shop;

import dev.triumvir.spring.UnknownOutcomeException;
import dev.triumvir.xa.Saga;
import dev.triumvir.xa.StepRefusedException;
import dev.triumvir.xa.Triumvir;
import java.time.Duration;
import java.util.List;
import java.util.Scanner;
import javax.sql.DataSource;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.boot.ApplicationArguments;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.support.TransactionTemplate;

/**
 * Runs a saga with local steps, and a transaction for each line {@code transaction NAME} or {@code single NAME}.
 *
 * <p>This file replaces Shop.java in the manual's example for Spring Boot, and pom.xml beside it replaces the example's.
 */
@SpringBootApplication
class App {
    private static final String INSERT = "insert into effects values (?)";
    private static final Duration TIMEOUT = Duration.ofSeconds(3);
    private static final Duration PAUSE_MAX = Duration.ofSeconds(1);

    private final TransactionTemplate transactions;
    private final JdbcTemplate orders;
    private final JdbcTemplate stock;

    App(TransactionTemplate transactions, JdbcTemplate orders, @Qualifier("stock") JdbcTemplate stock) {
        this.transactions = transactions;
        this.orders = orders;
        this.stock = stock;
    }

    @Bean
    Saga saga(Triumvir triumvir, DataSource source, ApplicationArguments arguments) {
        return triumvir.saga(arguments.getSourceArgs()[0])
                .local("write", source, step -> orders.update(INSERT, step.sagaKey()))
                .undo(step -> orders.update(INSERT, "undo " + step.sagaKey()))
                .timeout(TIMEOUT)
                .pauseMax(PAUSE_MAX)
                .local("check", source, step -> {
                    if (Boolean.FALSE.equals(step.input())) {
                        throw new StepRefusedException("the input is false");
                    }
                })
                .timeout(TIMEOUT)
                .pauseMax(PAUSE_MAX)
                .build();
    }

    private String answer(String verb, String name) {
        List<JdbcTemplate> databases = verb.equals("single") ? List.of(orders) : List.of(orders, stock);
        try {
            transactions.executeWithoutResult(status -> databases.forEach(database -> database.update(INSERT, name)));
            return "committed";
        } catch (RuntimeException e) {
            System.err.println(name + ": " + e);
            return e instanceof UnknownOutcomeException ? "unknown" : "failed";
        }
    }

    private static void configure(String prefix, String database) {
        String driver = System.getenv("DATABASE").equals("postgres") ? "postgresql" : "mariadb";
        String port = System.getenv("DATABASE_PORT");
        System.setProperty(prefix + ".url", "jdbc:" + driver + "://127.0.0.1:" + port + "/" + database);
        System.setProperty(prefix + ".username", "app");
    }

    public static void main(String[] args) {
        configure("spring.datasource", "orders");
        configure("triumvir.datasources.stock", "stock");
        try (var context = SpringApplication.run(App.class, args); var input = new Scanner(System.in)) {
            App app = context.getBean(App.class);
            while (input.hasNext()) {
                String verb = input.next();
                String name = input.next();
                new Thread(() -> System.out.println("order " + name + " " + app.answer(verb, name))).start();
            }
        }
    }
}
