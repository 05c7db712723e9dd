package dev.triumvir.crash;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.assertThat;

import dev.triumvir.servers.Classic;
import jakarta.jms.Connection;
import jakarta.jms.Session;
import jakarta.jms.XAConnection;
import jakarta.jms.XASession;
import java.util.List;
import java.util.stream.Stream;
import javax.transaction.xa.XAResource;
import javax.transaction.xa.Xid;
import org.apache.activemq.command.XATransactionId;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

/**
 * Two bugs of ActiveMQ Classic, shown without any transaction manager. If a newer broker fails these tests, it has
 * fixed them: update docs/use/java-resources.md.
 */
class ClassicRestartTest {
    private interface Work {
        void run(Session session) throws Exception;
    }

    /** The queue's stored count loses the message at the start, and again at the commit. The next start reads -1. */
    @Test
    void aRecoveredReceiveHidesALaterMessageUntilTheIndexIsRebuilt() throws Exception {
        try (var broker = Classic.start()) {
            broker.send("in", "first");
            Xid branch = prepare(broker, "receive", session -> session.createConsumer(session.createQueue("in"))
                    .receive());
            broker.restart();
            commit(broker, branch);
            // After a kill before the next checkpoint, the replay of the journal would correct the count.
            broker.stop();
            broker.restart();

            broker.send("in", "hidden", "visible");
            assertThat(broker.drain("in")).containsExactly("visible");

            broker.stop();
            broker.deleteIndex();
            broker.restart();
            assertThat(broker.drain("in")).containsExactly("hidden");
        }
    }

    /** The second commit moves the store's cursor behind the last cached message, and so past the first commit. */
    @Test
    @Tag("long")
    void theCacheHidesARecoveredSendUntilTheNextStart() throws Exception {
        try (var broker = Classic.start()) {
            assertThat(commitRecoveredSendsAmongOthers(broker)).containsExactlyInAnyOrder("a", "b", "second");
            broker.restart();
            assertThat(broker.drain("out")).containsExactly("first");
        }
        try (var broker = Classic.startWithoutCache()) {
            assertThat(commitRecoveredSendsAmongOthers(broker)).containsExactlyInAnyOrder("a", "b", "first", "second");
        }
    }

    private static List<String> commitRecoveredSendsAmongOthers(Classic broker) throws Exception {
        Xid first = prepare(broker, "first", send("first"));
        Xid second = prepare(broker, "second", send("second"));
        broker.restart();
        commitLocally(broker, send("a"));
        commit(broker, first);
        commitLocally(broker, send("b"));
        commit(broker, second);
        // Messages from the store can follow those from the cache, and so the end of the first drain.
        List<String> early = broker.drain("out");
        List<String> late = broker.drain("out");
        return Stream.concat(early.stream(), late.stream()).toList();
    }

    private static Work send(String text) {
        return session -> session.createProducer(session.createQueue("out")).send(session.createTextMessage(text));
    }

    private static Xid prepare(Classic broker, String name, Work work) throws Exception {
        var xid = new XATransactionId();
        xid.setGlobalTransactionId(name.getBytes(UTF_8));
        xid.setBranchQualifier(new byte[] {1});
        try (XAConnection connection = broker.xaConnectionFactory().createXAConnection()) {
            connection.start();
            XASession session = connection.createXASession();
            session.getXAResource().start(xid, XAResource.TMNOFLAGS);
            work.run(session);
            session.getXAResource().end(xid, XAResource.TMSUCCESS);
            session.getXAResource().prepare(xid);
        }
        return xid;
    }

    private static void commit(Classic broker, Xid xid) throws Exception {
        try (XAConnection connection = broker.xaConnectionFactory().createXAConnection()) {
            connection.createXASession().getXAResource().commit(xid, false);
        }
    }

    private static void commitLocally(Classic broker, Work work) throws Exception {
        try (Connection connection = broker.connectionFactory().createConnection()) {
            Session session = connection.createSession(true, Session.SESSION_TRANSACTED);
            work.run(session);
            session.commit();
        }
    }
}
