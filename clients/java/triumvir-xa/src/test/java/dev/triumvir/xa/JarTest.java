package dev.triumvir.xa;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static org.assertj.core.api.Assertions.assertThat;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;

/** The classes that go into the jar. */
class JarTest {
    @Test
    void nothingCanSwitchOffARule() throws Exception {
        Path classes = Path.of(Triumvir.class.getProtectionDomain().getCodeSource().getLocation().toURI());
        try (Stream<Path> all = Files.walk(classes)) {
            List<Path> files = all.filter(path -> path.toString().endsWith(".class")).toList();

            assertThat(files).isNotEmpty();
            for (Path file : files) {
                // A name in a class file follows its length, which has two bytes.
                assertThat(Files.readString(file, ISO_8859_1))
                        .withFailMessage("%s has a switch", file)
                        .doesNotContainPattern("/Rule\\b|/Mutant|\\x00.(keeps|breaking|broken)\\b");
            }
        }
    }
}
