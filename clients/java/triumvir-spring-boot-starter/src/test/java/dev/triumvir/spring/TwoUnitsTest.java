package dev.triumvir.spring;

import static dev.triumvir.spring.Servers.having;
import static org.assertj.core.api.Assertions.assertThat;

import dev.triumvir.junit.internal.Await;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.tools.ToolProvider;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.boot.SpringBootVersion;
import org.springframework.context.ConfigurableApplicationContext;

/** Compiles and runs the program of the page about two persistence units. */
class TwoUnitsTest {
    private static final Path PAGE = Path.of("../../../docs/use/java-jpa.md");
    private static final Pattern SOURCE_FILE =
            Pattern.compile("(?s)```java\n(package .*?(?:class|interface) (\\w+).*?)```");

    @TempDir
    Path directory;

    @Test
    void aMessageChangesBothUnitsOrNeither() throws Exception {
        compile();
        int placed = Servers.nextNumber();
        int failing = Servers.nextNumber();
        Servers.stock().execute("stock", "insert into stock values (" + failing + ")");
        Thread thread = Thread.currentThread();
        ClassLoader tests = thread.getContextClassLoader();
        try (URLClassLoader loader = new URLClassLoader(new URL[] {directory.toUri().toURL()}, tests)) {
            thread.setContextClassLoader(loader);
            try (ConfigurableApplicationContext context = Shop.builder()
                    .loader(loader)
                    .with(loader.loadClass("shop.Persistence"))
                    .with(loader.loadClass("shop.Checkout"))
                    .with(Shop.Library.HIBERNATE)
                    .with(Shop.Library.CLASSIC)
                    .set("logging.level.org.springframework.jms", "off")
                    .set("logging.level.org.hibernate", "off")
                    .set("spring.activemq.broker-url", withoutRedelivery(Servers.classic().url()))
                    .run()) {
                assertThat(context.isRunning()).isTrue();
                Servers.classic().send("checkout", String.valueOf(failing), String.valueOf(placed));
                Await.until("the second order", () -> having(placed).size() == 2);
            }
        } finally {
            thread.setContextClassLoader(tests);
        }
        assertThat(having(failing)).containsExactly("stock");
        assertThat(Servers.classic().drain("confirmed")).containsExactly(String.valueOf(placed));
    }

    private static String withoutRedelivery(String url) {
        return url + (url.contains("?") ? "&" : "?") + "jms.redeliveryPolicy.maximumRedeliveries=0";
    }

    private void compile() throws Exception {
        String page = Files.readString(PAGE);
        if (SpringBootVersion.getVersion().startsWith("3")) {
            page = page.replace("import org.springframework.boot.jpa.", "import org.springframework.boot.orm.jpa.");
        }
        List<String> arguments = new ArrayList<>(List.of(
                "-proc:none", "-parameters", "-cp", System.getProperty("java.class.path"), "-d", directory.toString()));
        for (Matcher file = SOURCE_FILE.matcher(page); file.find(); ) {
            arguments.add(Files.writeString(directory.resolve(file.group(2) + ".java"), file.group(1)).toString());
        }
        assertThat(ToolProvider.getSystemJavaCompiler().run(null, null, null, arguments.toArray(String[]::new)))
                .as("the status of the compiler")
                .isZero();
    }
}
