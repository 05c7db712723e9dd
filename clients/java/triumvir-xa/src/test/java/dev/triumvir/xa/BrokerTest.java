package dev.triumvir.xa;

import static dev.triumvir.xa.Outcome.COMMITTED;
import static dev.triumvir.xa.Outcome.ROLLED_BACK;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.assertj.core.api.Assertions.catchThrowable;

import dev.triumvir.junit.internal.Await;
import dev.triumvir.servers.Broker;
import dev.triumvir.xa.internal.link.BranchId;
import jakarta.jms.Connection;
import jakarta.jms.JMSException;
import jakarta.jms.Message;
import jakarta.jms.MessageConsumer;
import jakarta.jms.MessageProducer;
import jakarta.jms.XAConnection;
import jakarta.jms.XAConnectionFactory;
import jakarta.jms.XAJMSContext;
import jakarta.jms.XASession;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import javax.transaction.xa.XAException;
import org.apache.activemq.ActiveMQXAConnectionFactory;
import org.apache.activemq.artemis.api.jms.management.JMSManagementHelper;
import org.apache.activemq.artemis.core.transaction.impl.XidImpl;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Rules 9 and 16, and the others where JMS differs. */
class BrokerTest extends Scenario {
    private static final long PATIENCE_MILLIS = 180_000;

    private final String name = "mq" + number;
    private final String in = "in" + number;
    private final String out = "out" + number;

    private XAConnectionFactory wrap(Triumvir triumvir, Broker broker, Faults faults) {
        return TriumvirJms.wrap(
                triumvir, name, broker.url(), faults.around(XAConnectionFactory.class, broker.xaConnectionFactory()));
    }

    private XASession session(XAConnectionFactory factory) throws JMSException {
        XAConnection connection = closing(factory.createXAConnection());
        connection.start();
        return connection.createXASession();
    }

    private String receive(XASession session) throws Exception {
        enlist(session.getXAResource());
        return session.createConsumer(session.createQueue(in))
                .receive(PATIENCE_MILLIS)
                .getBody(String.class);
    }

    private void send(XASession session, String text) throws Exception {
        enlist(session.getXAResource());
        session.createProducer(session.createQueue(out)).send(session.createTextMessage(text));
    }

    /** Waits for the next message with a plain consumer. */
    private Message next(Broker broker) throws JMSException {
        try (Connection connection = broker.connectionFactory().createConnection()) {
            connection.start();
            var session = connection.createSession(false, jakarta.jms.Session.AUTO_ACKNOWLEDGE);
            return session.createConsumer(session.createQueue(in)).receive(PATIENCE_MILLIS);
        }
    }

    @ParameterizedTest
    @ValueSource(strings = {"classic", "artemis"})
    void aMessageAndARowCommitTogether(String kind) throws Exception {
        Broker broker = Shared.broker(kind);
        broker.send(in, "a");
        Triumvir triumvir = start(owner());
        XASession session = session(TriumvirJms.wrap(triumvir, name, broker.xaConnectionFactory()));
        Session orders = connect(triumvir, orders());

        Told told = transact(() -> {
            String text = receive(session);
            orders.put(text);
            send(session, text);
        });
        session.close();

        assertThat(told.outcome()).isEqualTo(COMMITTED);
        assertThat(orders().items()).containsExactly("a");
        assertThat(broker.drain(out)).containsExactly("a");
        assertThat(broker.drain(in)).isEmpty();
    }

    @Test
    void aContextJoinsToo() throws Exception {
        Broker broker = Shared.broker("artemis");
        Triumvir triumvir = start(owner());
        XAJMSContext context = closing(
                TriumvirJms.wrap(triumvir, name, broker.xaConnectionFactory()).createXAContext());
        Session orders = connect(triumvir, orders());

        Told told = transact(() -> {
            enlist(context.getXAResource());
            context.createProducer().send(context.createQueue(out), "a");
            orders.put("a");
        });

        assertThat(told.outcome()).isEqualTo(COMMITTED);
        assertThat(broker.drain(out)).containsExactly("a");
    }

    @Test
    void thePlaceDependsOnTheBrokerAndNotOnParameters() {
        String classic = Shared.broker("classic").url();
        String artemis = Shared.broker("artemis").url();

        assertThat(placeOf(new ActiveMQXAConnectionFactory(classic + "?jms.prefetchPolicy.all=0&soTimeout=90000")))
                .isEqualTo(placeOf(Shared.broker("classic").xaConnectionFactory()));
        assertThat(placeOf(new org.apache.activemq.artemis.jms.client.ActiveMQXAConnectionFactory(
                        artemis + "?consumerWindowSize=0")))
                .isEqualTo(placeOf(Shared.broker("artemis").xaConnectionFactory()))
                .isNotEqualTo(placeOf(Shared.broker("classic").xaConnectionFactory()));
        assertThatThrownBy(() ->
                        placeOf(new Faults().around(XAConnectionFactory.class, new ActiveMQXAConnectionFactory(classic))))
                .hasMessageContaining("pass its address");
    }

    private String placeOf(XAConnectionFactory factory) {
        Triumvir triumvir = start(owner());
        TriumvirJms.wrap(triumvir, name, factory);
        awaitHealthy(triumvir);
        return status(triumvir, name).outsideName().orElseThrow();
    }

    @ParameterizedTest
    @ValueSource(strings = {"classic", "artemis"})
    void rule7AFrozenOwnerGivesBackItsMessage(String kind) throws Exception {
        Broker broker = Shared.broker(kind);
        broker.send(in, "a");
        Triumvir triumvir = start(owner());
        XASession session = session(wrap(triumvir, broker, new Faults()));
        Faults frozen = new Faults().freezeBefore("prepare");
        Session orders = connect(triumvir, orders(), frozen);
        var owner = Shared.background(() -> transact(() -> orders.put(receive(session))));
        frozen.awaitFrozen();

        wrap(start(survivor()), broker, new Faults());
        Await.until(
                "the rollback", () -> Store.branches(name, broker.prepared()).isEmpty());
        frozen.thaw();

        assertThat(owner.get().outcome()).isEqualTo(ROLLED_BACK);
        assertThat(next(broker).getBody(String.class)).isEqualTo("a");
    }

    @Test
    void rule7AFailedRollbackGivesBackTheMessage() throws Exception {
        Broker broker = Shared.broker("artemis");
        broker.send(in, "a");
        XASession session =
                session(wrap(start(owner()), broker, new Faults().failOnce("rollback", XAException.XAER_RMFAIL)));

        transact(() -> {
            receive(session);
            MANAGER.setRollbackOnly();
        });

        assertThat(next(broker).getBody(String.class)).isEqualTo("a");
    }

    @ParameterizedTest
    @ValueSource(strings = {"classic", "artemis"})
    void rule8AfterATimeoutNothingIsSentAndTheMessageReturns(String kind) throws Exception {
        Broker broker = Shared.broker(kind);
        broker.send(in, "a");
        XAConnection connection =
                closing(wrap(start(owner()), broker, new Faults()).createXAConnection());
        List<JMSException> heard = new CopyOnWriteArrayList<>();
        connection.setExceptionListener(heard::add);
        connection.start();
        XASession session = connection.createXASession();
        MANAGER.begin();
        Message message = session.createTextMessage(receive(session));
        MessageProducer producer = session.createProducer(session.createQueue(out));
        producer.send(message);

        CommitRulesTest.timeOut(MANAGER.getTransaction());

        assertThatThrownBy(() -> producer.send(message)).isInstanceOf(JMSException.class);
        MANAGER.rollback();
        assertThat(heard).isNotEmpty();
        assertThat(next(broker).getBody(String.class)).isEqualTo("a");
        assertThat(broker.drain(out)).isEmpty();
    }

    @KeptAndBroken(in = "Member", replace = "trouble != null", with = "false")
    void rule9NothingIsReceivedWhileTheClusterIsSilent(boolean kept) throws Exception {
        Broker broker = Shared.broker("artemis");
        broker.send(in, "a");
        Gateway gateway = gateway();
        Triumvir triumvir = start(
                owner(gateway.address()).commitTimeout(Duration.ofSeconds(1)).scanInterval(SOON));
        XASession session = session(wrap(triumvir, broker, new Faults()));
        awaitHealthy(triumvir);
        gateway.on("*", request -> Gateway.NO_LEADER);
        Await.until(
                "the silence", () -> triumvir.status().clusterError().orElse("").contains("refused by the test"));

        Throwable error = catchThrowable(() -> transact(() -> {
            receive(session);
            MANAGER.setRollbackOnly();
        }));
        session.close();

        assertThat(error != null).isEqualTo(kept);
        assertThat(next(broker).getIntProperty("JMSXDeliveryCount")).isEqualTo(kept ? 1 : 2);
        gateway.on("*", gateway::forward);
        awaitHealthy(triumvir);
    }

    @KeptAndBroken(in = "Recovery", replace = "confirm(key.resource(), List.of(key.id()), false, how);", with = "")
    void rule16AHeuristicOutcomeIsRecordedBeforeItIsForgotten(boolean kept) throws Exception {
        List<String> heard = endByHand("rollbackPreparedTransaction", kept);

        assertThat(heard).hasSize(1);
        assertThat(Shared.broker("artemis").drain(out)).isEmpty();
    }

    @Test
    void rule16OneThatAgreesIsOnlyForgotten() throws Exception {
        assertThat(endByHand("commitPreparedTransaction", true)).isEmpty();
        assertThat(Shared.broker("artemis").drain(out)).containsExactly("a");
    }

    @ParameterizedTest
    @ValueSource(strings = {"classic", "artemis"})
    void aLostBranchWaitsUntilAnOperatorHasEndedIt(String kind) throws Exception {
        Broker broker = Shared.broker(kind);
        Triumvir triumvir = start(owner());
        XASession session = session(wrap(triumvir, broker, new Faults().fail("commit", XAException.XAER_RMFAIL)));
        Session orders = connect(triumvir, orders());
        transact(() -> {
            send(session, "a");
            orders.put("a");
        });
        Gateway gateway = gateway();
        gateway.on(
                "resolve",
                request ->
                        new Gateway.Answer(200, gateway.forward(request).body().replace("\"commit\"", "\"lost\"")));
        Triumvir survivor = start(survivor(gateway.address()));
        TriumvirJms.wrap(survivor, name, broker.url(), broker.xaConnectionFactory());
        Await.until("the report", () -> !status(survivor, name).stuck().isEmpty());
        BranchId branch = Store.branches(name, broker.prepared()).get(0);

        if (kind.equals("artemis")) {
            manage(broker, "commitPreparedTransaction", XidImpl.toBase64String(branch));
        } else {
            session(broker.xaConnectionFactory()).getXAResource().commit(branch, false);
        }

        Await.until("the end of the report", () -> status(survivor, name).stuck().isEmpty());
        assertThat(broker.drain(out)).containsExactly("a");
    }

    /**
     * An operator of Artemis ends a branch of a committed transaction. Returns what the survivor's listener has heard.
     */
    private List<String> endByHand(String operation, boolean kept) throws Exception {
        Broker broker = Shared.broker("artemis");
        Triumvir triumvir = start(owner());
        XASession session = session(wrap(triumvir, broker, new Faults().fail("commit", XAException.XAER_RMFAIL)));
        Session orders = connect(triumvir, orders());
        transact(() -> {
            send(session, "a");
            orders.put("a");
        });
        BranchId branch = Store.branches(name, broker.prepared()).get(0);
        manage(broker, operation, XidImpl.toBase64String(branch));

        List<String> heard = new CopyOnWriteArrayList<>();
        Listener listener = new Listener() {
            @Override
            public void heuristic(String resource, String transactionId) {
                heard.add(transactionId);
            }
        };
        wrap(start(survivor().listener(listener).owedInterval(SOON)), broker, new Faults());
        Await.until("the branch to be forgotten", () -> Store.branches(name, broker.prepared())
                .isEmpty());
        Await.until("the confirmation", () -> outside(triumvir, name).number("owed") == 0);

        String recorded = outside(triumvir, name).list("ended_otherwise").toString();
        if (kept && !heard.isEmpty()) {
            assertThat(recorded).contains(branch.transaction(), "heuristic rollback");
        } else {
            assertThat(recorded).isEqualTo("[]");
        }
        return heard;
    }

    private static void manage(Broker broker, String operation, String argument) throws Exception {
        try (Connection connection = broker.connectionFactory().createConnection()) {
            connection.start();
            var session = connection.createSession(false, jakarta.jms.Session.AUTO_ACKNOWLEDGE);
            Message request = session.createMessage();
            JMSManagementHelper.putOperationInvocation(request, "broker", operation, argument);
            request.setJMSReplyTo(session.createTemporaryQueue());
            MessageConsumer replies = session.createConsumer(request.getJMSReplyTo());
            session.createProducer(session.createQueue("activemq.management")).send(request);
            assertThat(JMSManagementHelper.getResult(replies.receive(PATIENCE_MILLIS)))
                    .isEqualTo(true);
        }
    }
}
