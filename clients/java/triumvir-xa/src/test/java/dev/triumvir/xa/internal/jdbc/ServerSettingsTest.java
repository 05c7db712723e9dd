package dev.triumvir.xa.internal.jdbc;

import static org.assertj.core.api.Assertions.assertThat;

import java.util.Map;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** The servers that the tests cannot start. */
class ServerSettingsTest {
    @ParameterizedTest
    @CsvSource({
        "10.5.1-MariaDB-log, OFF, 10.5.2",
        "10.5.2-MariaDB, OFF,",
        "11.4.0-MariaDB-ubu2404, ON, Galera",
        "8.0.29, OFF, 8.0.30",
        "8.0.30-google, OFF,",
        "5.7.44-log, OFF, 8.0.30"
    })
    void oldServersAndGaleraAreRefused(String version, String galera, String expected) {
        var problem = ServerSettings.ofMariaDb(Map.of("version", version, "wsrep_on", galera));

        assertThat(problem.isPresent()).isEqualTo(expected != null);
        problem.ifPresent(text -> assertThat(text).contains(expected));
    }
}
