package dev.triumvir.spring;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import dev.triumvir.junit.internal.Child;
import dev.triumvir.junit.internal.Port;
import dev.triumvir.servers.Programs;
import java.io.File;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.springframework.core.io.ClassPathResource;

/** Starts an application with a library that has renamed a private field which a protection needs. */
@Tag("long")
class PrivateFieldsTest {
    @TempDir
    Path directory;

    /** It needs no server to start. Its argument is an address at which none listens. */
    static final class Starting {
        private Starting() {}

        public static void main(String[] arguments) {
            new Shop.Builder()
                    .with(Shop.Library.CLASSIC)
                    .set("spring.application.name", "shop")
                    .set("triumvir.replicas", arguments[0])
                    .set("spring.datasource.url", "jdbc:postgresql://" + arguments[0] + "/orders")
                    .set("spring.activemq.broker-url", "tcp://" + arguments[0])
                    .run();
            Runtime.getRuntime().halt(0);
        }
    }

    @ParameterizedTest
    @CsvSource({
        "org/springframework/jms/config/DefaultJmsListenerContainerFactory.class, cacheLevelName, Spring",
        "org/springframework/transaction/support/TransactionSynchronizationManager.class, resources, Spring",
        "com/arjuna/ats/internal/jta/resources/arjunacore/SynchronizationImple.class, _theSynch, Narayana"
    })
    void theStartStops(String file, String field, String library) throws IOException {
        String code = new ClassPathResource(file).getContentAsString(ISO_8859_1);
        Files.createDirectories(directory.resolve(file).getParent());
        Files.writeString(directory.resolve(file), code.replace(field, "x".repeat(field.length())), ISO_8859_1);

        try (Port port = Port.reserve()) {
            List<String> command = new ArrayList<>(Programs.java());
            command.add("-Dboot.major=" + System.getProperty("boot.major", "4"));
            command.addAll(List.of("-cp", directory + File.pathSeparator + System.getProperty("java.class.path")));
            command.addAll(List.of(Starting.class.getName(), port.address()));
            assertThatThrownBy(() -> Child.run(command, directory))
                    .hasMessageContaining("this version of " + library)
                    .hasMessageContaining(field);
        }
    }
}
