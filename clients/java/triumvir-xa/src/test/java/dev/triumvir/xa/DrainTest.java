package dev.triumvir.xa;

import static dev.triumvir.xa.Outcome.COMMITTED;
import static dev.triumvir.xa.Outcome.ROLLED_BACK;
import static dev.triumvir.xa.Outcome.UNKNOWN;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.assertj.core.api.Assertions.catchThrowable;

import dev.triumvir.junit.internal.Await;
import java.sql.Connection;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import javax.sql.XADataSource;
import javax.transaction.xa.XAResource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.postgresql.jdbc.PgConnection;

/** A clean stop leaves nothing prepared. */
class DrainTest extends Scenario {
    @Test
    void aDrainWaitsForCommitsAndAllowsNoMorePrepares() throws Exception {
        Triumvir triumvir = start(owner());
        Faults slow = new Faults().freezeBefore("prepare");
        XADataSource source = wrap(triumvir, orders());
        Session orders = connect(orders(), source);
        Session stock = connect(triumvir, mariaDb(), slow);
        Session[] late = {connect(orders(), source), connect(triumvir, stock())};
        var owner = Shared.background(() -> put("a", orders, stock));
        slow.awaitFrozen();

        var drain = Shared.background(() -> catchThrowable(triumvir::drain));
        var tries = new AtomicInteger();
        Await.until("a refusal", () -> put("b" + tries.incrementAndGet(), late).outcome() == ROLLED_BACK);

        assertThat(put("c", late).reason()).hasMessageContaining("shutting down").matches(e -> TriumvirException.find(e)
                .orElseThrow()
                .isTransient());
        assertThat(put("in one phase", late[1]).outcome()).isEqualTo(COMMITTED);
        assertThat(drain).isNotDone();
        slow.thaw();
        assertThat(drain.get()).isNull();
        assertThat(mariaDb().items()).containsExactly("a");
        assertThat(owner.get().outcome()).isEqualTo(COMMITTED);
    }

    @Test
    void aListenerThatStillRunsMakesNoDeadLetters() throws Exception {
        Triumvir triumvir = start(owner());
        var factory =
                TriumvirJms.wrap(triumvir, "mq" + number, Shared.broker("artemis").xaConnectionFactory());
        XAResource session =
                closing(factory.createXAConnection()).createXASession().getXAResource();
        Session orders = connect(triumvir, orders());
        Work delivery = () -> {
            enlist(session);
            orders.put("a");
        };

        triumvir.drain();

        assertThat(transact(() -> enlist(session)).outcome()).isEqualTo(COMMITTED);
        assertThat(transact(delivery).outcome()).isEqualTo(ROLLED_BACK);
        assertThatThrownBy(() -> transact(delivery)).hasMessageContaining("cannot enlist");
    }

    @Test
    void aPoolThatClosesInTheMiddleOfACommitLeavesNothingPrepared() throws Exception {
        Triumvir triumvir = start(owner());
        Faults slow = new Faults().freezeBefore("commit");
        Session orders = connect(triumvir, orders(), slow);
        Session stock = connect(triumvir, mariaDb());
        Connection physical = orders.sql().unwrap(PgConnection.class);
        var owner = Shared.background(() -> put("a", orders, stock));
        slow.awaitFrozen();

        orders.xa().close();
        stock.xa().close();
        slow.thaw();

        assertThat(owner.get().outcome()).isEqualTo(COMMITTED);
        assertThat(orders().items()).containsExactly("a");
        assertThat(mariaDb().items()).containsExactly("a");
        assertThat(physical.isClosed()).isTrue();
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void aCloseFinishesWhatTheInstanceHasLeft(boolean isCommitted) throws Exception {
        Gateway gateway = gateway();
        var tries = new AtomicInteger();
        if (isCommitted) {
            gateway.loseFirstCommitAnswer(request -> Gateway.FORBIDDEN);
        } else {
            gateway.on("commit", request -> tries.incrementAndGet() == 1 ? Gateway.BAD_GATEWAY : Gateway.FORBIDDEN);
        }
        Triumvir triumvir = start(owner(gateway.address()));
        Told told = put("a", connect(triumvir, orders()), connect(triumvir, mariaDb()));

        triumvir.close();

        assertThat(told.outcome()).isEqualTo(UNKNOWN);
        for (Store store : List.of(orders(), mariaDb())) {
            assertThat(store.prepared()).isEmpty();
            assertThat(store.items()).hasSize(isCommitted ? 1 : 0);
        }
    }
}
