package sagas;

import dev.triumvir.xa.Saga;
import dev.triumvir.xa.StepRefusedException;
import dev.triumvir.xa.Triumvir;
import java.time.Duration;
import java.util.List;
import javax.sql.DataSource;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.JdbcTemplate;

/** Books a car, a flight and a room, or none of them. Oslo has no room, so its flight and its car are given back. */
@EnableAutoConfiguration
public class TripBooking {
    @Bean
    Saga trip(Triumvir triumvir, DataSource source, JdbcTemplate db) {
        return triumvir.saga("trip")
                .local("car", source, step -> take(db, "car in " + step.input()))
                .undo(step -> db.update("update offers set free = free + 1 where name = ?", "car in " + step.input()))
                // Here, call the airline with this idempotency key.
                .call("flight", call -> System.out.println("book the flight " + call.idempotencyKey()))
                .attempts(5)
                // This also runs if all five attempts fail, because the airline may have booked all the same.
                .undo(call -> System.out.println("cancel the flight " + call.stepKey()))
                .local("room", source, step -> take(db, "room in " + step.input()))
                .build();
    }

    private static void take(JdbcTemplate db, String offer) {
        if (db.update("update offers set free = free - 1 where name = ? and free > 0", offer) == 0) {
            throw new StepRefusedException("there is no " + offer);
        }
    }

    public static void main(String[] args) throws Exception {
        try (var context = SpringApplication.run(TripBooking.class, args)) {
            context.getBean(JdbcTemplate.class).execute("""
                    create table if not exists offers (name, free) as
                    values ('car in Rome', 1), ('room in Rome', 1), ('car in Oslo', 1), ('room in Oslo', 0)""");
            Saga trip = context.getBean(Saga.class);
            for (String city : List.of("Rome", "Oslo")) {
                trip.start("ann-" + city, city);
                System.out.println(trip.await("ann-" + city, Duration.ofMinutes(3)));
            }
        }
    }
}
