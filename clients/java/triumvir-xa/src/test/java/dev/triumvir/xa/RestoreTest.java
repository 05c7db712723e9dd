package dev.triumvir.xa;

import static dev.triumvir.xa.Outcome.COMMITTED;
import static dev.triumvir.xa.Outcome.ROLLED_BACK;
import static dev.triumvir.xa.Outcome.UNKNOWN;
import static org.assertj.core.api.Assertions.assertThat;

import dev.triumvir.junit.LocalCluster;
import dev.triumvir.junit.Node;
import dev.triumvir.junit.internal.Child;
import dev.triumvir.junit.internal.Port;
import dev.triumvir.junit.internal.Scratch;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import org.junit.jupiter.api.Test;

/** The application runs on while the cluster is restored from a backup. */
class RestoreTest extends Scenario {
    @Test
    void onlyACommitThatTheLostClusterMayHaveSeenWaitsForAnOperator() throws Exception {
        LocalCluster lost = closing(LocalCluster.builder().build().start());
        Gateway gateway = closing(new Gateway(lost.replicas()));
        Triumvir triumvir = start(owner(gateway.address()));
        Session orders = connect(triumvir, orders());
        Session stock = connect(triumvir, stock());
        assertThat(put("before", orders, stock).outcome()).isEqualTo(COMMITTED);
        String restored = restore(lost);

        Told first = transact(() -> {
            orders.put("first");
            stock.put("first");
            gateway.switchTo(restored);
        });
        assertThat(first.outcome()).isEqualTo(ROLLED_BACK);
        assertThat(first.reason().isTransient()).isTrue();
        assertThat(put("second", orders, stock).outcome()).isEqualTo(COMMITTED);
        assertThat(orders().items()).containsExactlyInAnyOrder("before", "second");
        assertThat(orders().prepared()).isEmpty();
        assertThat(stock().prepared()).isEmpty();

        Gateway moving = closing(new Gateway(lost.replicas()));
        moving.loseFirstCommitAnswer(request -> Gateway.send(restored, request.path(), request.body()));
        Triumvir other = start(owner(moving.address()));
        assertThat(put("doubt", connect(other, orders()), connect(other, stock())).outcome())
                .isEqualTo(UNKNOWN);
        assertThat(orders().prepared()).hasSize(1);
        recover(survivor(lost.replicas()), orders(), stock());
    }

    /** Starts a second cluster from a backup, and returns its HTTP address. The first one runs again, too. */
    private String restore(LocalCluster cluster) {
        Path directory = closing(new Scratch("restore")).path();
        String backup = directory.resolve("backup").toString();
        String data = directory.resolve("data").toString();
        String grpc = closing(Port.reserve()).address();
        String http = closing(Port.reserve()).address();
        String metrics = closing(Port.reserve()).address();
        cluster.run("backup", "save", backup);
        Node former = cluster.leader();
        former.kill();
        List<String> restore = command("backup", "restore", backup, "--data", data, "--replica=4=" + grpc);
        restore.addAll(List.of("--ids-ahead=1h", "--yes"));
        Child.run(restore, directory);
        former.restart();
        List<String> server = command("server", "--replica=4", "--initial-cluster=4=" + grpc, "--data", data);
        server.addAll(List.of("--http-listen", http, "--metrics-listen", metrics));
        Child replica = Child.start(server, directory.resolve("replica.log"));
        closing((AutoCloseable) replica::kill);
        replica.await("the restored replica", () -> Gateway.send(metrics, "/readyz", "").status() == 200);
        return http;
    }

    private static List<String> command(String... arguments) {
        var command = new ArrayList<>(List.of(System.getenv().getOrDefault("TRIUMVIR_BIN", "triumvir")));
        command.addAll(List.of(arguments));
        return command;
    }
}
