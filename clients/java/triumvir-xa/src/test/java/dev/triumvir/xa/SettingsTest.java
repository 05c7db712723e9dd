package dev.triumvir.xa;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatIllegalArgumentException;
import static org.assertj.core.api.Assertions.assertThatIllegalStateException;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import com.fasterxml.jackson.core.JsonFactory;
import dev.triumvir.junit.internal.Await;
import dev.triumvir.xa.internal.cluster.Credentials;
import dev.triumvir.xa.internal.cluster.Replicas;
import dev.triumvir.xa.internal.support.Proxies;
import java.net.URL;
import java.net.URLClassLoader;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.stream.Stream;
import javax.sql.XADataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.postgresql.xa.PGXADataSource;

class SettingsTest extends Scenario {
    @ParameterizedTest
    @ValueSource(
            strings = {
                "",
                "localhost",
                "localhost:0",
                "localhost:70000",
                "localhost:1/v1",
                "https://localhost:1",
                "me:hunter2@localhost:1"
            })
    void aWrongAddressIsRefused(String replicas) {
        assertThatIllegalArgumentException()
                .isThrownBy(() -> new Replicas(List.of(replicas), new Credentials(null, null), null))
                .withMessageStartingWith("replicas: ")
                .withMessageNotContaining("hunter2");
    }

    @Test
    void missingAndWrongSettingsAreNamed() {
        assertThatIllegalArgumentException()
                .isThrownBy(Triumvir.builder().applicationName("shop")::build)
                .withMessageStartingWith("replicas");
        assertThatIllegalArgumentException()
                .isThrownBy(owner().applicationName(" ")::build)
                .withMessageStartingWith("applicationName");
        assertThatIllegalArgumentException()
                .isThrownBy(() -> owner().scanInterval(Duration.ZERO))
                .withMessageStartingWith("scanInterval");
    }

    @Test
    void wrongUsesOfWrapAreRefused() throws Exception {
        Triumvir triumvir = start(owner());
        XADataSource source = Shared.postgres().xaDataSource("orders");
        XADataSource wrapped = triumvir.wrap(orders().name(), source);

        for (String name : new String[] {orders().name(), "", "a@b", "a/b", "-a", "a".repeat(33), null}) {
            assertThatIllegalArgumentException().isThrownBy(() -> triumvir.wrap(name, source));
        }
        assertThatIllegalArgumentException()
                .isThrownBy(() -> triumvir.wrap("twice", wrapped))
                .withMessageContaining("already");
        assertThatThrownBy(() -> wrapped.getXAConnection("me", "hunter2")).hasMessageContaining("in the data source");
        triumvir.close();
        assertThatIllegalStateException().isThrownBy(() -> triumvir.wrap("late", source));
    }

    @Test
    void theLongestNameFitsIntoAnXid() throws Exception {
        var store = new Store(("Long_name.-" + number + "x".repeat(32)).substring(0, 32), Shared.mariaDb(), "stock");
        Triumvir triumvir = start(owner());
        put("a", connect(triumvir, store, new Faults().fail("commit", 0)), connect(triumvir, orders()));

        assertThat(store.prepared().get(0).getBranchQualifier()).hasSize(63);
        recover(survivor(), store);
        assertThat(store.items()).containsExactly("a");
    }

    @Test
    void thePlaceIgnoresParametersButNotTheDatabaseOrTheApplication() throws Exception {
        String url = Shared.postgres().url("orders");

        assertThat(placeOf("shop", url))
                .isEqualTo(placeOf("shop", url + "?password=other&connectTimeout=170"))
                .isNotEqualTo(placeOf("shop", Shared.postgres().url("stock")))
                .isNotEqualTo(placeOf("other", url));
    }

    private String placeOf(String application, String url) throws SQLException {
        var source = new PGXADataSource();
        source.setUrl(url);
        source.setUser(Shared.postgres().user());
        Triumvir triumvir = start(owner().applicationName(application));
        connect(orders(), triumvir.wrap(orders().name(), source));
        return status(triumvir, orders().name()).outsideName().orElseThrow();
    }

    @Test
    void passwordsStayOutOfErrors() {
        Triumvir triumvir = start(owner());
        triumvir.wrap("db", (XADataSource) Proxies.of(
                "a driver",
                (self, method, arguments) -> {
                    throw new SQLException("no driver for x://me:hunter2@host/db?a=1&password=hunter2&b=2");
                },
                XADataSource.class));

        Await.until("the error", () -> status(triumvir, "db").error().orElse("").contains("no driver"));

        assertThat(status(triumvir, "db").error().orElseThrow()).endsWith("x://***@host/db?a=1&password=***&b=2");
    }

    @Test
    void neitherJmsNorJtaIsNeeded() throws Exception {
        URL[] jars = Stream.of(Triumvir.class, JsonFactory.class)
                .map(type -> type.getProtectionDomain().getCodeSource().getLocation())
                .toArray(URL[]::new);
        try (var loader = new URLClassLoader(jars, ClassLoader.getPlatformClassLoader())) {
            Class<?> type = loader.loadClass(Triumvir.class.getName());
            Object builder = type.getMethod("builder").invoke(null);
            builder.getClass()
                    .getMethod("replicas", String.class)
                    .invoke(builder, Shared.cluster().replicas());
            builder.getClass().getMethod("applicationName", String.class).invoke(builder, "shop");
            try (var triumvir =
                    (AutoCloseable) builder.getClass().getMethod("build").invoke(builder)) {
                type.getMethod("wrap", String.class, XADataSource.class)
                        .invoke(triumvir, orders().name(), Shared.postgres().xaDataSource("orders"));
                Await.until("health", () -> {
                    Object status = type.getMethod("status").invoke(triumvir);
                    return (Boolean) status.getClass().getMethod("isHealthy").invoke(status);
                });
            }
        }
    }
}
