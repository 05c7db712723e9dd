package dev.triumvir.crash;

import dev.triumvir.servers.Database;
import dev.triumvir.servers.MySql;
import dev.triumvir.servers.Postgres;
import java.util.List;
import java.util.function.Supplier;
import org.junit.jupiter.api.Tag;

@Tag("long")
class MySqlHostedTest extends Hosted {
    @Override
    List<Supplier<Database>> databases() {
        return List.of(MySql::start, Postgres::start);
    }
}
