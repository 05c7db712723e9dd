package dev.triumvir.spring.internal.outbox;

import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.WeakHashMap;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.core.PriorityOrdered;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.transaction.TransactionExecution;
import org.springframework.transaction.TransactionExecutionListener;
import org.springframework.transaction.support.AbstractPlatformTransactionManager;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Listens to the transaction managers that are beans, to know whether the transaction of a bound connection has ended.
 * Spring does not tell: in a callback after the end, it even lets methods join that transaction.
 */
public final class LocalTransactions implements BeanPostProcessor, PriorityOrdered {
    public enum State {
        OPEN,
        ENDED,
        /** Its commit or rollback has failed, or a callback is running and its manager is not a bean. */
        UNKNOWN
    }

    private static final Map<Object, State> STATES = Collections.synchronizedMap(new WeakHashMap<>());

    /** For a data source whose connection a manager has bound. */
    public static State of(DataSource source) {
        State known = STATES.get(TransactionSynchronizationManager.getResource(source));
        if (known != null) {
            return known;
        }
        return ThreadTransactions.isInCallback() ? State.UNKNOWN : State.OPEN;
    }

    @Override
    public Object postProcessAfterInitialization(Object bean, String name) {
        if (bean instanceof AbstractPlatformTransactionManager manager) {
            // The application may have given it a list that cannot change.
            var listeners = new ArrayList<>(manager.getTransactionExecutionListeners());
            listeners.add(0, new Begin());
            manager.setTransactionExecutionListeners(listeners);
        }
        return bean;
    }

    @Override
    public int getOrder() {
        return HIGHEST_PRECEDENCE;
    }

    /** A transaction's connection is the one that is bound while it begins. */
    private static final class Begin implements TransactionExecutionListener {
        private static final ThreadLocal<List<Object>> EARLIER = new ThreadLocal<>();

        @Override
        public void beforeBegin(TransactionExecution transaction) {
            EARLIER.set(holders().toList());
        }

        @Override
        public void afterBegin(TransactionExecution transaction, Throwable failure) {
            List<Object> others = EARLIER.get();
            EARLIER.remove();
            if (failure == null && others != null && TransactionSynchronizationManager.isSynchronizationActive()) {
                holders().filter(holder -> !others.contains(holder)).forEach(holder -> {
                    STATES.put(holder, State.OPEN);
                    TransactionSynchronizationManager.registerSynchronization(new End(holder));
                });
            }
        }

        private static Stream<Object> holders() {
            return TransactionSynchronizationManager.getResourceMap().values().stream()
                    .filter(ConnectionHolder.class::isInstance);
        }
    }

    /** It runs before all callbacks of the application. */
    private record End(Object holder) implements TransactionSynchronization, PriorityOrdered {
        @Override
        public int getOrder() {
            return HIGHEST_PRECEDENCE;
        }

        @Override
        public void afterCommit() {
            STATES.put(holder, State.ENDED);
        }

        @Override
        public void afterCompletion(int status) {
            STATES.put(holder, status == STATUS_UNKNOWN ? State.UNKNOWN : State.ENDED);
        }
    }
}
