package dev.triumvir.xa.internal.support;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.assertThat;

import java.nio.file.Path;
import java.util.logging.Logger;
import org.junit.jupiter.api.Test;

class LogTest {
    /** Warns after the JDK has removed its handlers. */
    static final class Exiting {
        private Exiting() {}

        public static void main(String[] arguments) {
            Log.warn("running");
            Runtime.getRuntime().addShutdownHook(new Thread(() -> {
                while (Logger.getLogger("").getHandlers().length > 0) {
                    Worker.sleep(10);
                }
                Log.warn("branches may stay prepared");
            }));
        }
    }

    @Test
    void aWarningDuringTheShutdownOfTheJvmIsPrinted() throws Exception {
        String java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
        Process child = new ProcessBuilder(java, "-cp", System.getProperty("java.class.path"), Exiting.class.getName())
                .redirectErrorStream(true)
                .start();
        assertThat(new String(child.getInputStream().readAllBytes(), UTF_8))
                .containsOnlyOnce("running")
                .contains("branches may stay prepared");
    }
}
