package dev.triumvir.quarkus.app;

import dev.triumvir.xa.Triumvir;
import dev.triumvir.xa.TriumvirException;
import io.quarkus.agroal.runtime.AgroalDataSourceUtil;
import jakarta.enterprise.context.ApplicationScoped;
import jakarta.inject.Inject;
import jakarta.transaction.Transactional;
import java.util.List;
import java.util.concurrent.CountDownLatch;

/** Changes one row in each of two databases, in either order. The first two transfers meet in a deadlock. */
@ApplicationScoped
class Transfers {
    private static final int ATTEMPTS = 6;

    private final CountDownLatch deadlock = new CountDownLatch(2);

    @Inject
    Triumvir triumvir;

    String retry(String from, String to) {
        for (int attempt = 1; ; attempt++) {
            try {
                Steps.begin("transfer");
                return triumvir.withTurns("transfer", () -> transfer(from, to));
            } catch (Exception e) {
                if (attempt == ATTEMPTS || TriumvirException.find(e).filter(TriumvirException::isTransient).isEmpty()) {
                    return "attempt " + attempt + ": " + e;
                }
            }
        }
    }

    @Transactional(rollbackOn = Exception.class)
    String transfer(String from, String to) throws Exception {
        for (String name : List.of(from, to)) {
            try (var connection = AgroalDataSourceUtil.dataSourceInstance(name).get().getConnection();
                    var statement = connection.prepareStatement("update accounts set n = n + 1")) {
                statement.execute();
            }
            deadlock.countDown();
            deadlock.await();
            Thread.sleep(20);
        }
        return "committed";
    }
}
