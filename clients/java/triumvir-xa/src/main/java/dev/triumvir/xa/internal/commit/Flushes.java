package dev.triumvir.xa.internal.commit;

import java.lang.reflect.Field;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.Map;

/**
 * Finds the sessions of Hibernate that have not flushed before a commit.
 *
 * <p>Once a persistence unit is closed, as at a shutdown, its sessions skip that flush without an error. No public
 * interface says which sessions a transaction has, so this class follows the private fields of its synchronizations.
 */
final class Flushes {
    private static final String QUARKUS =
            "io.quarkus.narayana.jta.runtime.internal.tsr.AgroalOrderedLastSynchronizationList";
    private static final String HIBERNATE = "org.hibernate.resource.transaction.backend.jta.internal.";
    private static final String CALLBACKS = HIBERNATE + "synchronization.SynchronizationCallbackCoordinator";
    private static final String SESSION = HIBERNATE + "JtaTransactionCoordinatorImpl";

    /** By class, the fields that lead to sessions. */
    private static final Map<String, List<String>> WAYS = Map.ofEntries(
            Map.entry(QUARKUS, List.of("synchGroups", "otherSynchs")),
            Map.entry(QUARKUS + "$SynchronizationGroup", List.of("synchs")),
            Map.entry(
                    HIBERNATE + "synchronization.RegisteredSynchronization",
                    List.of("synchronizationCallbackCoordinator")),
            Map.entry(CALLBACKS + "NonTrackingImpl", List.of("target")));

    private static final ClassValue<List<Field>> FIELDS = new ClassValue<>() {
        @Override
        protected List<Field> computeValue(Class<?> type) {
            var fields = new ArrayList<Field>(type.getSuperclass() == null ? List.of() : get(type.getSuperclass()));
            for (String name : WAYS.getOrDefault(type.getName(), List.of())) {
                try {
                    fields.add(Synchronizations.field(type, name));
                } catch (NoSuchFieldException e) {
                    throw new IllegalStateException(type.getName() + " lacks the field " + name, e);
                }
            }
            return fields;
        }
    };

    private Flushes() {}

    /** Whether a synchronization, or a collection of them, has a session whose persistence unit is closed. */
    static boolean areSkipped(Object holder) throws ReflectiveOperationException {
        var inner = new ArrayList<Object>();
        if (holder instanceof Collection<?> all) {
            inner.addAll(all);
        } else if (holder != null && holder.getClass().getName().equals(SESSION)) {
            return !(Boolean) holder.getClass().getMethod("isActive").invoke(holder);
        } else if (holder != null) {
            for (Field field : FIELDS.get(holder.getClass())) {
                inner.add(field.get(holder));
            }
        }
        for (Object one : inner) {
            if (areSkipped(one)) {
                return true;
            }
        }
        return false;
    }
}
