package dev.triumvir.xa;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import com.mysql.cj.jdbc.MysqlXADataSource;
import dev.triumvir.servers.Database;
import dev.triumvir.servers.MariaDb;
import dev.triumvir.xa.SagaStatus.State;
import dev.triumvir.xa.internal.support.Log;
import java.io.IOException;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.CountDownLatch;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.parallel.Execution;
import org.junit.jupiter.api.parallel.ExecutionMode;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Local steps on a server without XA. The tests take turns, because DDL aborts other transactions in Galera. */
@Execution(ExecutionMode.SAME_THREAD)
class GaleraTest extends SagaScenario {
    private static Database galera;

    private final Store store = new Store("galera" + number, galera, "stock");
    private Pool pool;

    @BeforeAll
    static void startGalera() throws SQLException {
        galera = Shared.create(MariaDb.startGalera(), "stock");
        galera.execute("stock", "create procedure commits() commit");
    }

    @AfterAll
    static void stopGalera() {
        galera.close();
    }

    @BeforeEach
    void createPoolAndMarkers() throws Exception {
        pool = closing(new Pool(wrap(triumvir, store)));
        run(work(triumvir.saga("first" + number).local("only", pool.source, NOTHING)), "1");
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aCancelClosesAFailingStepAndCompensates(boolean hasMySqlsDriver) throws Exception {
        if (hasMySqlsDriver) {
            var source = new MysqlXADataSource();
            source.setUrl(galera.url("stock").replace("mariadb", "mysql"));
            source.setUser(galera.user());
            pool = closing(new Pool(triumvir.wrap("mysql" + number, source)));
        }
        Saga saga = work(declare()
                .local("reserve", pool.source, attempt -> insert("reserve"))
                .undo(attempt -> insert("release"))
                .local("ship", pool.source, attempt -> {
                    insert("ship");
                    throw new IOException("no road");
                }));
        saga.start("1", null);
        awaitError(saga, "1", "no road");
        saga.cancel("1");

        assertThat(saga.await("1", LONG).state()).isEqualTo(State.UNDONE);
        insert("with autocommit");
        assertThat(committed()).containsExactly("release", "reserve", "with autocommit");
        awaitHealthy(triumvir);
        assertThatThrownBy(() -> transact(() -> insert("with XA"))).hasMessageContaining("cannot enlist");
    }

    @Test
    void statementsThatWouldEndTheTransactionAreRefused() throws Exception {
        List<String> endings = List.of("commit", "/* a */ ROLLBACK;", "begin", "create table other (n int)");
        Saga saga = work(declare()
                .local("only", pool.source, attempt -> {
                    insert(attempt.failures() == 0 ? "wrong" : "right");
                    execute("savepoint own");
                    execute("rollback to own");
                    execute("create or replace temporary table own (n int)");
                    if (attempt.failures() == 0) {
                        Log.quietly(() -> execute(attempt.sagaKey()));
                    }
                })
                .timeout(LONG));

        for (String sql : endings) {
            assertThat(run(saga, sql).failed().get(0).error()).contains("a statement that commits");
        }
        assertThat(committed()).hasSize(endings.size()).containsOnly("right");
    }

    @Test
    void aCommitInAProcedureIsNotRetried() throws Exception {
        Saga saga = work(declare()
                .local("only", pool.source, attempt -> {
                    insert("before");
                    execute("call commits()");
                    insert("after");
                })
                .timeout(LONG));
        saga.start("1", null);

        assertThat(awaitStuck(saga, "1").error().orElseThrow()).contains("without a marker");
        assertThat(committed()).containsExactly("before");
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aCommitBeforeAnExceptionIsNeitherRetriedNorARefusal(boolean refuses) throws Exception {
        Saga saga = work(declare()
                .local("only", pool.source, attempt -> {
                    insert("before");
                    execute("call commits()");
                    if (attempt.failures() == 0) {
                        throw refuses ? new StepRefusedException("no road") : new IOException("no road");
                    }
                })
                .timeout(LONG));
        saga.start("1", null);

        assertThat(awaitStuck(saga, "1").error().orElseThrow()).contains("without a marker");
        assertThat(committed()).containsExactly("before");
        assertThat(saga.cancel("1").state()).isEqualTo(SagaStatus.State.STUCK);
    }

    @Test
    void aDeadlockThatTheCodeHasCaughtCommitsNothingAndIsRetried() throws Exception {
        pool.update(store.insert("x"));
        pool.update(store.insert("y"));
        String lock = "select item from items where item = '" + store.name() + ":%s' for update";
        var both = new CountDownLatch(2);
        Saga saga = work(declare()
                .local("only", pool.source, attempt -> {
                    insert("before");
                    if (attempt.failures() == 0) {
                        execute(lock.formatted(attempt.sagaKey()));
                        both.countDown();
                        both.await();
                        Log.quietly(() -> execute(lock.formatted(attempt.input())));
                    }
                    insert("after");
                })
                .timeout(LONG));
        saga.start("x", "y");
        saga.start("y", "x");

        assertThat(saga.await("x", LONG).failed().size() + saga.await("y", LONG).failed().size()).isOne();
        assertThat(committed()).containsExactly("after", "after", "before", "before", "x", "y");
    }

    private void execute(String sql) throws SQLException {
        try (Connection connection = pool.source.getConnection();
                PreparedStatement statement = connection.prepareStatement(sql)) {
            statement.execute();
        }
    }

    /** Each run inserts a new row. */
    private void insert(String text) throws SQLException {
        pool.update(store.insert(text + "/" + UUID.randomUUID()));
    }

    private List<String> committed() throws SQLException {
        return store.items().stream().map(item -> item.replaceFirst("/.*", "")).toList();
    }
}
