package dev.triumvir.spring;

import java.lang.reflect.Field;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.dao.InvalidDataAccessApiUsageException;
import org.springframework.transaction.TransactionExecution;
import org.springframework.transaction.TransactionExecutionListener;
import org.springframework.transaction.jta.JtaTransactionManager;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Refuses a connection without XA inside a transaction, before its first statement. Spring's templates, and the
 * libraries that cooperate with Spring, bind each connection, session and entity manager to the thread before they use
 * it. Spring has no callback for that, so this check replaces the thread's map of bindings.
 */
final class BindingCheck implements TransactionExecutionListener {
    private static final Log LOG = LogFactory.getLog(BindingCheck.class);

    private final ThreadLocal<Map<Object, Object>> bindings;
    private final Sources sources;

    private BindingCheck(ThreadLocal<Map<Object, Object>> bindings, Sources sources) {
        this.bindings = bindings;
        this.sources = sources;
    }

    static void install(JtaTransactionManager manager, Sources sources) {
        try {
            Field field = TransactionSynchronizationManager.class.getDeclaredField("resources");
            field.setAccessible(true);
            @SuppressWarnings("unchecked")
            ThreadLocal<Map<Object, Object>> bindings = (ThreadLocal<Map<Object, Object>>) field.get(null);
            List<TransactionExecutionListener> listeners = new ArrayList<>(manager.getTransactionExecutionListeners());
            listeners.add(new BindingCheck(bindings, sources));
            manager.setTransactionExecutionListeners(listeners);
        } catch (ReflectiveOperationException | RuntimeException e) {
            LOG.warn("With this version of Spring, connections without XA are not refused at run time: " + e);
        }
    }

    /** The transaction rolls back, also if the application catches this error. */
    static RuntimeException refusal(Object source) {
        Narayana.registry().setRollbackOnly();
        return new InvalidDataAccessApiUsageException("A " + source.getClass().getName() + " without XA is used "
                + "inside a distributed transaction, whose rollback would not cover its work. Use one that the starter "
                + "has made. If it is meant to commit on its own, make it a bean, list that in triumvir.non-xa-beans, "
                + "and inject it with @Qualifier.");
    }

    @Override
    public void afterBegin(TransactionExecution transaction, Throwable failure) {
        if (failure != null || !TransactionSynchronizationManager.isSynchronizationActive()) {
            return;
        }
        boolean isOutermost = !TransactionSynchronizationManager.hasResource(this);
        if (isOutermost) {
            // Spring drops a map that is empty. This binding stays, also while inner transactions run.
            TransactionSynchronizationManager.bindResource(this, this);
            bindings.set(new CheckedMap(bindings.get()));
        }
        TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
            /** An entity manager can be older than the transaction, and a router's pool can be younger. */
            @Override
            public void beforeCommit(boolean readOnly) {
                new HashMap<>(TransactionSynchronizationManager.getResourceMap()).forEach((key, holder) -> {
                    if (sources.kindOf(key).filter(Sources.Kind::connectsLater).isPresent()) {
                        check(key, holder);
                    }
                });
            }

            @Override
            public void afterCompletion(int status) {
                if (isOutermost) {
                    TransactionSynchronizationManager.unbindResourceIfPossible(BindingCheck.this);
                }
            }
        });
    }

    private void check(Object key, Object holder) {
        Sources.Kind kind = sources.kindOf(key).orElse(null);
        if (kind == null || kind.enlists(key) || !Narayana.isActive() || kind.hasEnlisted(holder)) {
            return;
        }
        if (!sources.outsiders(key).isEmpty() && !sources.hasListedType(key)) {
            // A listed bean can be lazy, or can have created the source after the start.
            sources.refresh();
            List<Object> outsiders = sources.outsiders(key);
            if (!outsiders.isEmpty()) {
                throw refusal(outsiders.get(0));
            }
        }
    }

    @SuppressWarnings("serial")
    private final class CheckedMap extends HashMap<Object, Object> {
        CheckedMap(Map<Object, Object> entries) {
            super(entries);
        }

        @Override
        public Object put(Object key, Object holder) {
            check(key, holder);
            return super.put(key, holder);
        }
    }
}
