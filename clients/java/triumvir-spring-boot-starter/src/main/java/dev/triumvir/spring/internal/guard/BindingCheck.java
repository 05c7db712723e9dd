package dev.triumvir.spring.internal.guard;

import dev.triumvir.spring.internal.support.SetupException;
import java.lang.reflect.Field;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.BooleanSupplier;
import org.springframework.transaction.TransactionExecution;
import org.springframework.transaction.TransactionExecutionListener;
import org.springframework.transaction.jta.JtaTransactionManager;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Guards the sources without XA that appear after the start, or else refuses them. Spring's templates, and the
 * libraries that cooperate with Spring, bind each connection, session and entity manager to the thread before they use
 * it. Spring has no callback for that, so this check replaces the thread's map of bindings.
 */
final class BindingCheck implements TransactionExecutionListener {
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
            throw new SetupException(
                    "With this version of Spring, pools without XA that appear after the start would get no guard: "
                            + e + ".",
                    "Use a version of Spring Boot that the starter supports, or upgrade the starter.");
        }
    }

    /** Whether this method of Spring is the one that looks into the thread's bindings. */
    static boolean isAskedBy(String method) {
        return StackWalker.getInstance().walk(frames -> frames.dropWhile(it -> !isOfBindings(it))
                .dropWhile(BindingCheck::isOfBindings)
                .limit(1)
                .anyMatch(it -> it.getMethodName().equals(method)));
    }

    private static boolean isOfBindings(StackWalker.StackFrame frame) {
        return frame.getClassName().equals(TransactionSynchronizationManager.class.getName());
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
            // For a unit that takes no guard. Its entity manager can be older than this, and its pool younger.
            @Override
            public void beforeCommit(boolean readOnly) {
                new HashMap<>(TransactionSynchronizationManager.getResourceMap()).forEach((key, holder) -> {
                    if (sources.isUnit(key)) {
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

    /** Null if the key is no source, or if it may write now. */
    private Sources.Kind kindToWatch(Object key) {
        Sources.Kind kind = sources.kindOf(key).orElse(null);
        return kind == null || sources.needsNoGuard(key) || !Guard.isInTransaction() ? null : kind;
    }

    private BooleanSupplier isOutsider(Object key) {
        return () -> sources.outsider(key).isPresent();
    }

    private void check(Object key, Object holder) {
        Sources.Kind kind = kindToWatch(key);
        if (kind != null && !kind.guardBinding(key, holder, isOutsider(key))) {
            sources.outsider(key).ifPresent(outsider -> {
                throw Guard.refusal(outsider);
            });
        }
    }

    @SuppressWarnings("serial")
    private final class CheckedMap extends HashMap<Object, Object> {
        private final Set<Object> preparing = new HashSet<>();

        CheckedMap(Map<Object, Object> entries) {
            super(entries);
        }

        @Override
        public Object put(Object key, Object holder) {
            check(key, holder);
            return super.put(key, holder);
        }

        /** Spring uses a new connection as it has got it, and only one that is bound already through its holder. */
        @Override
        public Object get(Object key) {
            Sources.Kind kind = kindToWatch(key);
            if (kind != null && TransactionSynchronizationManager.isSynchronizationActive() && preparing.add(key)) {
                try {
                    kind.bindEarly(key, super.get(key), isOutsider(key));
                } finally {
                    preparing.remove(key);
                }
            }
            return super.get(key);
        }
    }
}
