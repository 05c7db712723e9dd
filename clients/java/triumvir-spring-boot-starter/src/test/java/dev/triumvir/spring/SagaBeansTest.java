package dev.triumvir.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import dev.triumvir.junit.internal.Await;
import dev.triumvir.spring.internal.support.Narayana;
import dev.triumvir.xa.LaterException;
import dev.triumvir.xa.Saga;
import dev.triumvir.xa.SagaStatus;
import dev.triumvir.xa.SagaStatus.State;
import dev.triumvir.xa.StepRefusedException;
import dev.triumvir.xa.Triumvir;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import jakarta.transaction.Status;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicBoolean;
import javax.sql.DataSource;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.context.annotation.Bean;
import org.springframework.jms.core.JmsTemplate;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Sagas that are declared as beans. */
class SagaBeansTest {
    private static final Duration LONG = Duration.ofMinutes(3);
    /** What the last step does, by the saga's key. */
    private static final Map<String, Saga.Action> ACTIONS = new ConcurrentHashMap<>();

    private static Shop shop;
    private static Saga order;
    private static Saga local;

    private final int number = Servers.nextNumber();
    private final String key = Integer.toString(number);

    static class Sagas {
        @Bean
        Saga order(Triumvir triumvir, EntityManagerFactory factory) {
            EntityManager entities = SharedEntityManagerCreator.createSharedEntityManager(factory);
            return triumvir.saga("order")
                    .lease(LONG)
                    .step("place", step -> entities.persist(new Order((Integer) step.input())))
                    .undo(step -> entities.remove(entities.find(Order.class, step.input())))
                    .step("last", step -> ACTIONS.get(step.sagaKey()).run(step))
                    .timeout(LONG)
                    .build();
        }

        @Bean
        Saga local(
                Triumvir triumvir, EntityManagerFactory factory, DataSource db, @Qualifier("stock") DataSource stock) {
            EntityManager entities = SharedEntityManagerCreator.createSharedEntityManager(factory);
            return triumvir.saga("local")
                    .lease(LONG)
                    .threads(1)
                    .local("place", db, step -> entities.persist(new Order((Integer) step.input())))
                    .undo(step -> entities.remove(entities.find(Order.class, step.input())))
                    .timeout(LONG)
                    .local("last", stock, step -> ACTIONS.get(step.sagaKey()).run(step))
                    .timeout(LONG)
                    .build();
        }

        @Bean
        Saga hasty(Triumvir triumvir) {
            return triumvir.saga("hasty")
                    .step("last", step -> ACTIONS.get(step.sagaKey()).run(step))
                    .timeout(Duration.ofSeconds(1))
                    .build();
        }
    }

    @BeforeAll
    static void start() {
        shop = Shop.builder()
                .with(Shop.Library.HIBERNATE)
                .with(Shop.Library.CLASSIC)
                .set("spring.activemq.broker-url", Servers.classic().url())
                .with(Sagas.class)
                .start();
        order = shop.context.getBean("order", Saga.class);
        local = shop.context.getBean("local", Saga.class);
    }

    @AfterAll
    static void stop() {
        shop.close();
    }

    @Test
    void jpaJdbcAndJmsJoinTheStep() throws Exception {
        JmsTemplate jms = shop.context.getBean(JmsTemplate.class);
        ACTIONS.put(key, step -> {
            shop.transactions.required(this::take);
            jms.convertAndSend("saga" + key, step.failures() == 0 ? "failed" : "committed");
            if (step.failures() == 0) {
                throw new Shop.Cancelled();
            }
        });
        shop.transactions.required(() -> order.start(key, number));

        assertThat(order.await(key, LONG).state()).isEqualTo(State.DONE);
        assertThat(Servers.having(number)).containsExactly("orders", "stock");
        shop.transactions.required(
                () -> assertThat(jms.receiveAndConvert("saga" + key)).isEqualTo("committed"));
    }

    @Test
    void aRefusalFromATransactionalMethodUndoes() throws Exception {
        ACTIONS.put(key, step -> shop.transactions.required(() -> {
            take();
            throw new StepRefusedException("sold out");
        }));
        order.start(key, number);

        assertThat(order.await(key, LONG).state()).isEqualTo(State.UNDONE);
        assertThat(Servers.having(number)).isEmpty();
    }

    @Test
    void jpaJdbcAndTransactionalMethodsJoinALocalStepAndNothingElseDoes() throws Exception {
        JmsTemplate jms = shop.context.getBean(JmsTemplate.class);
        List<Integer> committed = new CopyOnWriteArrayList<>();
        ACTIONS.put(key, step -> {
            shop.transactions.required(this::take);
            TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                @Override
                public void afterCommit() {
                    committed.add(step.failures());
                    throw new StepRefusedException("too late");
                }
            });
            if (step.failures() == 0) {
                shop.orders.update("delete from orders where id = ?", number);
            } else if (step.failures() == 1) {
                jms.convertAndSend("saga" + key, "never");
            }
        });
        local.start(key, number);

        SagaStatus end = local.await(key, LONG);
        assertThat(end.state()).isEqualTo(State.DONE);
        assertThat(end.failed()).hasSize(2).allMatch(one -> one.error().contains("a local step has one connection"));
        assertThat(Servers.having(number)).containsExactly("orders", "stock");
        assertThat(committed).containsExactly(2);
    }

    @Test
    void aRefusalUndoesLocalSteps() throws Exception {
        ACTIONS.put(key, step -> shop.transactions.required(() -> {
            take();
            throw new StepRefusedException("sold out");
        }));
        local.start(key, number);

        assertThat(local.await(key, LONG).state()).isEqualTo(State.UNDONE);
        assertThat(Servers.having(number)).isEmpty();
    }

    @Test
    void aTransactionalMethodAsksForALaterAttemptAndChoosesTheNextStep() throws Exception {
        ACTIONS.put(key, step -> shop.transactions.required(() -> {
            if (step.visit() == 1) {
                take();
                step.goTo("last");
                if (step.progress() == null) {
                    throw new LaterException(Duration.ZERO, "asked");
                }
            }
            step.setResult(step.visit());
        }));
        local.start(key, number);

        SagaStatus end = local.await(key, LONG);
        assertThat(end.results()).containsEntry("last", 2);
        assertThat(end.failed()).isEmpty();
        assertThat(Servers.having(number)).containsExactly("orders", "stock");
    }

    /** Hibernate inserts the row only when the step's code has returned. */
    @Test
    void aUniqueViolationAtTheFlushIsFatal() throws Exception {
        shop.orders.update("insert into orders values (?)", number);
        for (Saga saga : List.of(order, local)) {
            saga.start(key, number);
            Await.until("the stuck saga", () -> saga.find(key).orElseThrow().state() == State.STUCK);
            assertThat(saga.find(key).orElseThrow().error().orElseThrow()).contains("orders_pkey");
            saga.cancel(key);
            assertThat(saga.await(key, LONG).state()).isEqualTo(State.UNDONE);
        }
    }

    @Test
    void aStartRollsBackWithItsMethod() {
        assertThatThrownBy(() -> shop.transactions.required(() -> {
                    order.start(key, number);
                    throw new Shop.Cancelled();
                }))
                .isInstanceOf(Shop.Cancelled.class);
        Await.until("the abort", () -> order.find(key).isEmpty());
    }

    @Test
    void aStepWritesNothingAfterItsTimeout() throws Exception {
        AtomicBoolean isFirst = new AtomicBoolean(true);
        CompletableFuture<Void> tried = new CompletableFuture<>();
        ACTIONS.put(key, step -> {
            if (isFirst.getAndSet(false)) {
                Await.until("the timeout", () -> Narayana.manager().getStatus() == Status.STATUS_ROLLEDBACK);
                try {
                    take();
                } finally {
                    tried.complete(null);
                }
            }
        });
        Saga hasty = shop.context.getBean("hasty", Saga.class);
        hasty.start(key, null);

        assertThat(hasty.await(key, LONG).state()).isEqualTo(State.DONE);
        Await.until("the late insert", tried::isDone);
        assertThat(Servers.having(number)).isEmpty();
    }

    @Test
    void workersStopWithTheContextAfterTheirStep() throws Exception {
        CompletableFuture<Void> begun = new CompletableFuture<>();
        ACTIONS.put(key, step -> {
            begun.complete(null);
            Await.until("the end of the idle workers", () -> workers().size() == 1);
            take();
        });
        order.start(key, number);
        Await.until("the step", begun::isDone);
        shop.context.stop();
        try {
            assertThat(Servers.having(number)).containsExactly("orders", "stock");
            Await.until("the end of all workers", () -> workers().isEmpty());
        } finally {
            shop.context.start();
        }
        assertThat(workers()).hasSize(9);
    }

    private void take() {
        shop.stock.update("insert into stock values (?)", number);
    }

    private static List<Thread> workers() {
        return Thread.getAllStackTraces().keySet().stream()
                .filter(thread -> thread.getName().matches("triumvir-saga-\\w+-\\d+"))
                .toList();
    }
}
