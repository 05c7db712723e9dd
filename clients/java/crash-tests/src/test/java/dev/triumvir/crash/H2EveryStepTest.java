package dev.triumvir.crash;

import dev.triumvir.servers.Database;
import dev.triumvir.servers.H2;
import java.util.List;
import java.util.function.Supplier;
import org.junit.jupiter.api.Tag;

@Tag("long")
class H2EveryStepTest extends EveryStep {
    @Override
    List<Supplier<Database>> databases() {
        return List.of(H2::start);
    }
}
