package dev.triumvir.xa;

import static org.assertj.core.api.Assertions.assertThat;

import dev.triumvir.junit.internal.Await;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import javax.sql.XADataSource;
import javax.transaction.xa.XAException;
import javax.transaction.xa.Xid;
import org.junit.jupiter.api.Test;

/** Drivers that answer a scan in unusual ways, or not at all. */
class ScanTest extends Scenario {
    private String leaveCommitted(String... items) throws Exception {
        Triumvir owner = start(owner());
        XADataSource source = wrap(owner, orders(), new Faults().fail("commit", XAException.XAER_RMFAIL));
        Session stock = connect(owner, stock());
        for (String item : items) {
            put(item, connect(orders(), source), stock);
        }
        return place(owner, orders().name());
    }

    @KeptAndBroken(in = "Scan", replace = "added == 0", with = "true")
    void rule14AScanReadsAllPieces(boolean kept) throws Exception {
        String place = leaveCommitted("a", "b", "c", "d");
        Queue<Xid> rest = new ArrayDeque<>();
        Faults oneByOne = new Faults().on("recover", (real, arguments) -> {
            if (Faults.beginsScan(arguments)) {
                rest.clear();
                rest.addAll(Store.branches(orders().name(), List.of((Xid[]) real.call())));
            }
            return rest.isEmpty() ? null : new Xid[] {rest.remove()};
        });

        wrap(start(confirmer()), orders(), oneByOne);
        oneByOne.awaitScans(4);

        assertThat(owed(place).size() == 4).isEqualTo(kept);
    }

    @Test
    void aDriverMayRepeatEverythingAndAlwaysHaveMore() throws Exception {
        leaveCommitted("a");
        var next = new AtomicInteger();
        Faults repeating = new Faults().on("recover", (real, arguments) -> {
            List<Xid> all = new ArrayList<>(Shared.postgres().prepared("orders"));
            all.add(new com.mysql.cj.jdbc.MysqlXid(new byte[] {1}, new byte[] {1}, next.incrementAndGet()));
            return all.toArray(Xid[]::new);
        });

        wrap(start(survivor()), orders(), repeating);

        Await.until("recovery", () -> orders().items().equals(List.of("a")));
    }

    @Test
    void rule20RecoveryGivesUpAConnectionThatDoesNotAnswer() throws Exception {
        leaveCommitted("a");
        var hangs = new AtomicBoolean(true);
        var end = new CountDownLatch(1);
        closing(end::countDown);
        Faults halfAlive = new Faults().on("recover", (real, arguments) -> {
            if (hangs.getAndSet(false)) {
                end.await();
            }
            return real.call();
        });

        wrap(start(survivor().commitTimeout(Duration.ofSeconds(5))), orders(), halfAlive);

        Await.until("recovery", () -> orders().items().equals(List.of("a")));
    }
}
