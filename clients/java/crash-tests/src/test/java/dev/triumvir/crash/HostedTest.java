package dev.triumvir.crash;

import dev.triumvir.servers.Database;
import dev.triumvir.servers.MariaDb;
import dev.triumvir.servers.Postgres;
import java.util.List;
import java.util.function.Supplier;

class HostedTest extends Hosted {
    @Override
    List<Supplier<Database>> databases() {
        return List.of(Postgres::start, MariaDb::start);
    }
}
