package dev.triumvir.spring;

import dev.triumvir.xa.Saga;
import dev.triumvir.xa.SagaWorkers;
import dev.triumvir.xa.Transactor;
import java.util.ArrayList;
import java.util.List;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.context.SmartLifecycle;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.support.TransactionTemplate;

/** Runs the workers of all {@link Saga} beans. They start in the last phase, and stop in the first. */
final class SagaLifecycle implements SmartLifecycle {
    private final ListableBeanFactory beans;
    private final List<SagaWorkers> running = new ArrayList<>();

    SagaLifecycle(ListableBeanFactory beans) {
        this.beans = beans;
    }

    @Override
    public synchronized void start() {
        beans.getBeansOfType(Saga.class).values().forEach(saga -> running.add(saga.work(transactor())));
    }

    @Override
    public synchronized void stop() {
        running.forEach(SagaWorkers::stop);
        running.forEach(SagaWorkers::close);
        running.clear();
    }

    @Override
    public synchronized boolean isRunning() {
        return !running.isEmpty();
    }

    /** Spring begins the transaction: the shared EntityManager and transactional events need its synchronization. */
    private Transactor transactor() {
        PlatformTransactionManager manager = beans.getBean("transactionManager", PlatformTransactionManager.class);
        return (seconds, step) -> {
            TransactionTemplate template = new TransactionTemplate(manager);
            template.setPropagationBehavior(TransactionDefinition.PROPAGATION_REQUIRES_NEW);
            template.setTimeout(seconds);
            template.executeWithoutResult(status -> step.run());
        };
    }
}
