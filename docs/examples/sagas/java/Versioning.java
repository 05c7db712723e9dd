package sagas;

import dev.triumvir.xa.Saga;
import dev.triumvir.xa.Triumvir;
import java.time.Duration;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.Bean;

/** Deploys a new plan while a saga is open. That saga keeps its list of steps, but runs the new code for them. */
public class Versioning {
    @EnableAutoConfiguration
    static class FirstRelease {
        @Bean
        Saga invoice(Triumvir triumvir) {
            return triumvir.saga("invoice")
                    .version(1)
                    .call("draft", call -> call.setResult("12 euros"))
                    .waitFor("approved")
                    .call("fax", call -> System.out.println("fax " + call.sagaKey()))
                    .build();
        }
    }

    @EnableAutoConfiguration
    static class SecondRelease {
        @Bean
        Saga invoice(Triumvir triumvir) {
            return triumvir.saga("invoice")
                    .version(2)
                    .call("draft", call -> call.setResult("12 euros"))
                    .waitFor("approved")
                    .call("fax", call -> System.out.println("fax " + call.sagaKey() + " with an apology"))
                    .retired() // Delete the step when no open saga has it.
                    .call("mail", call -> System.out.println("mail " + call.sagaKey()))
                    .build();
        }
    }

    public static void main(String[] args) throws Exception {
        try (var context = SpringApplication.run(FirstRelease.class, args)) {
            Saga invoice = context.getBean(Saga.class);
            invoice.start("old", null);
            while (!invoice.find("old").orElseThrow().results().containsKey("draft")) {
                Thread.sleep(100);
            }
        }
        try (var context = SpringApplication.run(SecondRelease.class, args)) {
            Saga invoice = context.getBean(Saga.class);
            invoice.signal("old", "approved", true);
            System.out.println(invoice.await("old", Duration.ofMinutes(3)));
            invoice.start("new", null);
            invoice.signal("new", "approved", true);
            System.out.println(invoice.await("new", Duration.ofMinutes(3)));
        }
    }
}
