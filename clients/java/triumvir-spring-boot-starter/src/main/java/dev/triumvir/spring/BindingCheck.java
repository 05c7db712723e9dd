package dev.triumvir.spring;

import java.lang.reflect.Field;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.dao.InvalidDataAccessApiUsageException;
import org.springframework.transaction.TransactionExecution;
import org.springframework.transaction.TransactionExecutionListener;
import org.springframework.transaction.jta.JtaTransactionManager;
import org.springframework.transaction.support.ResourceHolderSupport;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ConcurrentReferenceHashMap;
import org.springframework.util.ConcurrentReferenceHashMap.ReferenceType;

/**
 * Makes a connection without XA read-only inside a transaction, or else refuses it. Spring's templates, and the
 * libraries that cooperate with Spring, bind each connection, session and entity manager to the thread before they use
 * it. Spring has no callback for that, so this check replaces the thread's map of bindings.
 */
final class BindingCheck implements TransactionExecutionListener {
    private static final Log LOG = LogFactory.getLog(BindingCheck.class);

    private final ThreadLocal<Map<Object, Object>> bindings;
    private final Sources sources;
    private final Set<Class<?>> reported = ConcurrentHashMap.newKeySet();
    /** The outsiders that were no listed beans when they were first used. */
    private final Map<Object, Boolean> unlisted = new ConcurrentReferenceHashMap<>(16, ReferenceType.WEAK);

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
                        outsider(key, holder).ifPresent(outsider -> {
                            throw refusal(outsider);
                        });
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

    private Optional<Object> outsider(Object key, Object holder) {
        Sources.Kind kind = sources.kindOf(key).orElse(null);
        if (kind == null || kind.enlists(key) || !Narayana.isActive() || kind.hasEnlisted(holder)) {
            return Optional.empty();
        }
        List<Object> outsiders = sources.outsiders(key);
        if (outsiders.isEmpty() || sources.hasListedType(key)) {
            return Optional.empty();
        }
        if (!outsiders.stream().allMatch(unlisted::containsKey)) {
            // A listed bean can be lazy, or can have created the source after the start.
            sources.refresh();
            outsiders = sources.outsiders(key);
            outsiders.forEach(outsider -> unlisted.put(outsider, true));
        }
        return outsiders.stream().findFirst();
    }

    private AutoCloseable refuseWrites(Object key, Object holder, Object outsider) {
        Optional<AutoCloseable> restore;
        try {
            restore = sources.kindOf(key).orElseThrow().refuseWrites(key, holder);
        } catch (Exception e) {
            RuntimeException refusal = refusal(outsider);
            refusal.addSuppressed(e);
            throw refusal;
        }
        if (restore.isPresent() && reported.add(outsider.getClass())) {
            LOG.warn("A " + outsider.getClass().getName() + " without XA is used inside a distributed transaction. Its "
                    + "connections are read-only there, unless its bean is listed in triumvir.non-xa-beans.");
        }
        return restore.orElseThrow(() -> refusal(outsider));
    }

    @SuppressWarnings("serial")
    private final class CheckedMap extends HashMap<Object, Object> {
        /** For each holder whose connection is read-only, what restores that. */
        private final IdentityHashMap<Object, AutoCloseable> readOnly = new IdentityHashMap<>();
        /** The holders that were read-only before a suspension. They get their next connection without a binding. */
        private final Set<Object> suspended = Holdings.identitySet();

        CheckedMap(Map<Object, Object> entries) {
            super(entries);
        }

        @Override
        public Object put(Object key, Object holder) {
            if (!readOnly.containsKey(holder) && !suspended.contains(holder)) {
                outsider(key, holder).ifPresent(outsider -> readOnly.put(holder, refuseWrites(key, holder, outsider)));
            }
            return super.put(key, holder);
        }

        @Override
        public Object get(Object key) {
            Object holder = super.get(key);
            if (!suspended.isEmpty() && suspended.remove(holder) && Narayana.isActive()) {
                try {
                    readOnly.put(holder, refuseWrites(key, holder, key));
                } catch (RuntimeException e) {
                    suspended.add(holder);
                    throw e;
                }
            }
            return holder;
        }

        /** Spring unbinds a connection before it gives it back. */
        @Override
        public Object remove(Object key) {
            Object holder = super.remove(key);
            if (TransactionSynchronizationManager.isSynchronizationActive()
                    && holder instanceof ResourceHolderSupport it
                    && it.isOpen()) {
                // The transaction is suspended in the middle of a query, and keeps the connection.
                return holder;
            }
            try (AutoCloseable restore = readOnly.remove(holder)) {
                if (restore != null) {
                    suspended.add(holder);
                }
            } catch (Exception e) {
                LOG.warn("Cannot allow writes again on a connection without XA", e);
            }
            return holder;
        }
    }
}
