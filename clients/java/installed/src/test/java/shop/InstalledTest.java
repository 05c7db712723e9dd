package shop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.triumvir.junit.LocalCluster;
import dev.triumvir.xa.Outcome;
import dev.triumvir.xa.Triumvir;
import io.quarkus.narayana.jta.QuarkusTransaction;
import io.quarkus.test.common.QuarkusTestResource;
import io.quarkus.test.common.QuarkusTestResourceLifecycleManager;
import io.quarkus.test.junit.QuarkusTest;
import jakarta.inject.Inject;
import java.sql.SQLException;
import java.util.List;
import java.util.Map;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;

@QuarkusTest
@QuarkusTestResource(InstalledTest.Cluster.class)
class InstalledTest {
    @Inject DataSource orders;
    @Inject Triumvir triumvir;

    @Test
    void aDatabaseAndAParticipantCommitTogether() throws SQLException {
        execute("create table placed (item text)");
        String id = QuarkusTransaction.requiringNew().call(() -> {
            execute("insert into placed values ('book')");
            triumvir.add("stock", Map.of("operations", List.of(Map.of("add", Map.of("key", "book", "delta", -1)))));
            return triumvir.transactionId();
        });
        assertEquals(Outcome.COMMITTED, triumvir.abort(id));
        try (var connection = orders.getConnection(); var statement = connection.createStatement()) {
            assertTrue(statement.executeQuery("select item from placed").next());
        }
    }

    private void execute(String sql) throws SQLException {
        try (var connection = orders.getConnection(); var statement = connection.createStatement()) {
            statement.execute(sql);
        }
    }

    public static class Cluster implements QuarkusTestResourceLifecycleManager {
        private final LocalCluster cluster = LocalCluster.builder().participant("stock", "kv").build();

        @Override
        public Map<String, String> start() {
            return Map.of("quarkus.triumvir.replicas", cluster.start().replicas());
        }

        @Override
        public void stop() {
            cluster.close();
        }
    }
}
