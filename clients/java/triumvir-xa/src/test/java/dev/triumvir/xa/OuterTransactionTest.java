package dev.triumvir.xa;

import static org.assertj.core.api.Assertions.assertThat;

import dev.triumvir.xa.internal.support.Proxies;
import java.lang.reflect.InvocationHandler;
import java.sql.SQLException;
import java.util.concurrent.atomic.AtomicReference;
import javax.sql.XADataSource;
import org.junit.jupiter.api.Test;

/** What is under way when the first test with savepoints begins must not commit. */
class OuterTransactionTest extends Scenario {
    private final Triumvir triumvir = start(owner());

    private void beginTest() throws SQLException {
        triumvir.coordinator().restartOuterTransaction(() -> false);
    }

    @Test
    void aRunningTransactionRollsBack() throws Exception {
        Session session = connect(triumvir, orders());
        Told told = transact(() -> {
            session.put("a");
            beginTest();
        });

        assertThat(told.outcome()).isEqualTo(Outcome.ROLLED_BACK);
        assertThat(orders().items()).isEmpty();
    }

    @Test
    void aRunningLoginGetsSavepoints() throws Exception {
        XADataSource driver = Shared.postgres().xaDataSource("orders");
        var caller = new AtomicReference<>(Thread.currentThread());
        InvocationHandler login = (self, method, arguments) -> {
            if (method.getName().equals("getXAConnection") && caller.compareAndSet(Thread.currentThread(), null)) {
                beginTest();
            }
            return Proxies.forward(driver, method, arguments);
        };
        var source = (XADataSource) Proxies.of("a driver", login, XADataSource.class);
        Session session = connect(orders(), triumvir.wrap(orders().name(), source));

        assertThat(put("a", session).outcome()).isEqualTo(Outcome.COMMITTED);
        assertThat(orders().items()).isEmpty();
    }
}
