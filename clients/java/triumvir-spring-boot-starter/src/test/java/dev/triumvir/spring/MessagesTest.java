package dev.triumvir.spring;

import static dev.triumvir.spring.Servers.having;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatCode;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.assertj.core.api.Assertions.catchThrowable;

import dev.triumvir.junit.internal.Await;
import dev.triumvir.servers.Broker;
import dev.triumvir.spring.Shop.Cancelled;
import dev.triumvir.spring.internal.pools.JmsPool;
import dev.triumvir.spring.internal.pools.Shutdown;
import dev.triumvir.spring.internal.support.Narayana;
import jakarta.jms.ConnectionFactory;
import jakarta.jms.MessageListener;
import jakarta.jms.XAConnectionFactory;
import jakarta.transaction.Status;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.stream.Stream;
import org.apache.activemq.ActiveMQXAConnectionFactory;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestInstance;
import org.junit.jupiter.api.extension.ExtendWith;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.context.properties.source.MapConfigurationPropertySource;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.dao.InvalidDataAccessApiUsageException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jms.JmsException;
import org.springframework.jms.annotation.JmsListener;
import org.springframework.jms.config.JmsListenerEndpointRegistry;
import org.springframework.jms.core.JmsTemplate;
import org.springframework.jms.listener.DefaultMessageListenerContainer;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.function.ThrowingConsumer;

/** JMS beside two databases, with the connection factories that Boot creates. */
class MessagesTest {
    @Nested
    class Classic extends Cases {
        Classic() {
            super(Servers.classic(), Shop.Library.CLASSIC, "spring.activemq.broker-url");
        }

        @Override
        XAConnectionFactory withoutTimeouts(String url) {
            return new ActiveMQXAConnectionFactory(url + "?wireFormat.maxInactivityDuration=0&jms.closeTimeout=0");
        }
    }

    @Nested
    class Artemis extends Cases {
        Artemis() {
            super(Servers.artemis(), Shop.Library.ARTEMIS, "spring.artemis.broker-url");
        }

        @Override
        XAConnectionFactory withoutTimeouts(String url) {
            return new org.apache.activemq.artemis.jms.client.ActiveMQXAConnectionFactory(
                    url + "?callTimeout=3600000&clientFailureCheckPeriod=-1&connectionTTL=-1");
        }

        @Test
        void aTransactedSessionOutsideTheTransactionThrowsNothing() throws Exception {
            JmsTemplate transacted = new JmsTemplate(super.jms.getConnectionFactory());
            transacted.setSessionTransacted(true);
            Runnable send = () -> transacted.convertAndSend("outside", "sent");
            super.shop.transactions.required(() -> {
                super.shop.transactions.notSupported(send);
                TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                    @Override
                    public void afterCommit() {
                        send.run();
                    }
                });
            });
            assertThat(Servers.artemis().drain("outside")).hasSize(2);
        }

        @Test
        @ExtendWith(OutputCaptureExtension.class)
        void anOlderSessionStaysOutsideWithOneWarning(CapturedOutput output) {
            super.withPool(Duration.ofMinutes(3), pool -> {
                try (var connection = pool.createConnection();
                        var session = connection.createSession();
                        var context = pool.createContext();
                        var unused = pool.createContext()) {
                    var queue = session.createQueue("older");
                    var producer = session.createProducer(queue);
                    var message = session.createTextMessage("session");
                    context.createProducer().send(queue, "outside");
                    super.shop.transactions.required(() -> unused.createProducer().send(queue, "enlisted"));
                    assertThat(output).doesNotContain("opened before");
                    assertThatThrownBy(() -> super.shop.transactions.required(() -> {
                                context.createProducer().setPriority(4).send(queue, "context");
                                assertThat(output).contains("opened before");
                                assertThatCode(() -> producer.send(message)).doesNotThrowAnyException();
                                throw new Cancelled();
                            }))
                            .isInstanceOf(Cancelled.class);
                }
                assertThat(Servers.artemis().drain("older"))
                        .containsExactlyInAnyOrder("outside", "enlisted", "context", "session");
            });
            assertThat(output).containsOnlyOnce("opened before");
        }

        @Test
        void aListenerWithoutTheTransactionManagerSendsFromATransaction() throws Exception {
            int number = Servers.nextNumber();
            var handled = new CompletableFuture<Throwable>();
            var container = new DefaultMessageListenerContainer();
            container.setConnectionFactory(super.jms.getConnectionFactory());
            container.setDestinationName("unmanaged");
            MessageListener listener = message -> handled.complete(
                    catchThrowable(() -> super.shop.transactions.required(() -> {
                        super.shop.place(number);
                        super.jms.convertAndSend("answers", "placed");
                    })));
            container.setMessageListener(listener);
            container.afterPropertiesSet();
            container.start();
            try {
                Servers.artemis().send("unmanaged", "order");
                Await.until("the delivery", handled::isDone);
            } finally {
                container.shutdown();
            }
            assertThat(handled.join()).isNull();
            assertThat(having(number)).hasSize(2);
            assertThat(Servers.artemis().drain("answers")).containsExactly("placed");
        }
    }

    /** Fails at the first delivery of each message, after all its work. */
    static class Listener {
        private final Set<String> seen = ConcurrentHashMap.newKeySet();
        private final JdbcTemplate orders;
        private final JdbcTemplate stock;
        private final JmsTemplate jms;

        Listener(JdbcTemplate orders, @Qualifier("stock") JdbcTemplate stock, JmsTemplate jms) {
            this.orders = orders;
            this.stock = stock;
            this.jms = jms;
        }

        @JmsListener(destination = "orders")
        @Transactional
        public void place(String order) {
            orders.update("insert into orders values (?)", Integer.parseInt(order));
            stock.update("insert into stock values (?)", Integer.parseInt(order));
            jms.convertAndSend("placed", order);
            if (seen.add(order)) {
                throw new Cancelled();
            }
        }
    }

    @TestInstance(TestInstance.Lifecycle.PER_CLASS)
    abstract static class Cases {
        private final Broker broker;
        private final Shop.Builder builder;
        private Shop shop;
        private JmsTemplate jms;

        Cases(Broker broker, Shop.Library library, String urlSetting) {
            this.broker = broker;
            builder = Shop.builder().with(library).set(urlSetting, broker.url());
        }

        /** A factory whose client never gives up by itself. */
        abstract XAConnectionFactory withoutTimeouts(String url);

        @BeforeAll
        void start() {
            shop = builder.with(Listener.class)
                    .set("spring.jms.listener.auto-startup", false)
                    .set("spring.jms.listener.session.transacted", true)
                    .start();
            jms = shop.context.getBean(JmsTemplate.class);
        }

        @AfterAll
        void stop() {
            shop.close();
        }

        @Test
        void aMessageIsSentOnlyWithItsCommit() throws Exception {
            int number = Servers.nextNumber();
            assertThatThrownBy(() -> shop.transactions.required(() -> {
                        jms.convertAndSend("sent", "cancelled");
                        shop.transactions.requiresNew(() -> jms.convertAndSend("sent", "inner"));
                        throw new Cancelled();
                    }))
                    .isInstanceOf(Cancelled.class);
            shop.transactions.required(() -> {
                shop.place(number);
                jms.convertAndSend("sent", "placed");
            });
            assertThat(having(number)).hasSize(2);
            assertThat(broker.drain("sent")).containsExactly("inner", "placed");
        }

        @Test
        void aTransactedSessionCommitsWithTheTransactionAndThrowsNothing() throws Exception {
            int number = Servers.nextNumber();
            JmsTemplate transacted = new JmsTemplate(jms.getConnectionFactory());
            transacted.setSessionTransacted(true);
            assertThatThrownBy(() -> shop.transactions.required(() -> {
                        transacted.convertAndSend("transacted", "cancelled");
                        throw new Cancelled();
                    }))
                    .isInstanceOf(Cancelled.class);
            shop.transactions.required(() -> {
                shop.place(number);
                transacted.convertAndSend("transacted", "placed");
            });
            shop.transactions.required(
                    () -> transacted.convertAndSend("forwarded", transacted.receiveAndConvert("transacted")));
            assertThat(having(number)).hasSize(2);
            assertThat(broker.drain("forwarded")).containsExactly("placed");
            assertThat(broker.drain("transacted")).isEmpty();
        }

        @Test
        void aFactoryWithoutXaIsRefusedBeforeItSends() throws Exception {
            JmsTemplate plain = new JmsTemplate(broker.connectionFactory());
            assertThatThrownBy(() -> shop.transactions.required(() -> plain.convertAndSend("refused", "anyway")))
                    .isInstanceOf(InvalidDataAccessApiUsageException.class);
            assertThat(broker.drain("refused")).isEmpty();
        }

        @Test
        void aListenerReceivesWorksAndSendsOnce() throws Exception {
            int number = Servers.nextNumber();
            JmsListenerEndpointRegistry listeners = shop.context.getBean(JmsListenerEndpointRegistry.class);
            List<Throwable> errors = new CopyOnWriteArrayList<>();
            listeners.getListenerContainers().forEach(container -> {
                ((DefaultMessageListenerContainer) container).setErrorHandler(errors::add);
                container.start();
            });
            broker.send("orders", String.valueOf(number));
            Await.until("the second delivery", () -> having(number).size() == 2);
            CountDownLatch stopped = new CountDownLatch(1);
            listeners.stop(stopped::countDown);
            stopped.await();
            assertThat(broker.drain("placed")).containsExactly(String.valueOf(number));
            assertThat(broker.drain("orders")).isEmpty();
            assertThat(broker.prepared()).isEmpty();
            assertThat(errors).allSatisfy(error -> assertThat(error).hasCauseInstanceOf(Cancelled.class));
        }

        @Test
        void theNonXaFactoryOfBootStaysOutside() throws Exception {
            JmsTemplate plain =
                    new JmsTemplate(shop.context.getBean("nonXaJmsConnectionFactory", ConnectionFactory.class));
            assertThatThrownBy(() -> shop.transactions.required(() -> {
                        plain.convertAndSend("plain", "anyway");
                        throw new Cancelled();
                    }))
                    .isInstanceOf(Cancelled.class);
            assertThat(broker.drain("plain")).containsExactly("anyway");
        }

        @Test
        void nothingIsSentAfterTheTimeoutAndThePoolRecovers() throws Exception {
            assertThatThrownBy(() -> shop.transactions.withinOneSecond(() -> {
                        // On a starved machine, the timeout can come first.
                        Throwable _ = catchThrowable(() -> jms.convertAndSend("late", "before"));
                        Await.until("the timeout", () -> Narayana.manager().getStatus() == Status.STATUS_ROLLEDBACK);
                        assertThatThrownBy(() -> jms.convertAndSend("late", "after"))
                                .isInstanceOf(JmsException.class);
                    }))
                    .isInstanceOf(UnexpectedRollbackException.class);
            shop.transactions.required(() -> jms.convertAndSend("late", "next"));
            assertThat(broker.drain("late")).containsExactly("next");
        }

        @Test
        void theTimeoutFreesACallerWhoseBrokerIsFrozen() throws Exception {
            withPool(Duration.ZERO, pool -> {
                Runnable send = () -> new JmsTemplate(pool).convertAndSend("frozen", "sent");
                shop.transactions.required(send);
                whileFrozen(1, () -> shop.transactions.withinOneSecond(send));
            });
        }

        @Test
        void theAcquisitionTimeoutFreesThoseThatWaitForASessionOrAConnection() throws Exception {
            withPool(Duration.ofMillis(500), pool -> {
                Runnable lend = () -> new JmsTemplate(pool).execute(session -> null, true);
                // The pool then has a connection, but no session.
                Await.until("a connection", () -> catchThrowable(() -> pool.createConnection().close()) == null);
                whileFrozen(3, lend, lend, () -> pool.createContext().createProducer());
                Await.until("a session", () -> catchThrowable(lend::run) == null);
            });
        }

        private void withPool(Duration acquisitionTimeout, ThrowingConsumer<JmsPool> test) {
            TriumvirProperties settings = new Binder(new MapConfigurationPropertySource(
                            Map.of("triumvir.pool.acquisition-timeout", acquisitionTimeout)))
                    .bindOrCreate("triumvir", TriumvirProperties.class);
            Shutdown shutdown = shop.context.getBean(Shutdown.class);
            try (JmsPool pool = new JmsPool(shop.triumvir(), withoutTimeouts(broker.url()), settings, shutdown)) {
                pool.setName("frozen" + Servers.nextNumber());
                pool.open();
                try {
                    test.accept(pool);
                } finally {
                    pool.withdraw();
                }
            }
        }

        /** Runs one call after the other, each in so many threads at once. All must fail. */
        private void whileFrozen(int threads, Runnable... calls) {
            broker.pause();
            try {
                for (Runnable call : calls) {
                    List<CompletableFuture<Void>> callers = Stream.generate(
                                    () -> CompletableFuture.runAsync(call, task -> new Thread(task).start()))
                            .limit(threads)
                            .toList();
                    Await.until("the callers", () -> callers.stream().allMatch(CompletableFuture::isDone));
                    assertThat(callers).allMatch(CompletableFuture::isCompletedExceptionally);
                }
            } finally {
                broker.resume();
            }
        }
    }
}
