package dev.triumvir.xa.internal.commit;

import dev.triumvir.xa.internal.support.Log;
import dev.triumvir.xa.internal.support.Proxies;
import java.lang.reflect.Field;
import java.lang.reflect.Proxy;
import java.util.Collection;
import java.util.List;
import javax.transaction.xa.Xid;

/**
 * Corrects what Narayana tells the synchronizations of a transaction whose outcome is unknown.
 *
 * <p>Narayana turns each XA error of a commit into either a rollback or {@code STATUS_COMMITTED}, and has no hook for
 * that. So this class replaces the synchronizations in its private fields, only in such a transaction.
 */
final class Synchronizations {
    private static final String XID = "com.arjuna.ats.jta.xa.XidImple";
    private static final String COORDINATOR = "com.arjuna.ats.arjuna.coordinator.";
    private static final int STATUS_ROLLEDBACK = 4;
    private static final int STATUS_UNKNOWN = 5;

    private Synchronizations() {}

    /** Call it inside the commit. It does nothing with another transaction manager. */
    static void tellUnknown(Xid outer) {
        if (outer == null || !outer.getClass().getName().equals(XID)) {
            return;
        }
        try {
            for (Object record : records(outer)) {
                if (record.getClass().getSimpleName().equals("SynchronizationImple")) {
                    Field field = field(record.getClass(), "_theSynch");
                    field.set(record, corrected(field.getType(), field.get(record)));
                }
            }
        } catch (ReflectiveOperationException | RuntimeException e) {
            Log.error("this version of Narayana tells synchronizations that a transaction is committed, although its"
                    + " outcome is unknown: " + e);
        }
    }

    private static Collection<?> records(Xid outer) throws ReflectiveOperationException {
        ClassLoader narayana = outer.getClass().getClassLoader();
        Object uid = outer.getClass().getMethod("getTransactionUid").invoke(outer);
        Class<?> actions = narayana.loadClass(COORDINATOR + "ActionManager");
        Object action = actions.getMethod("get", uid.getClass())
                .invoke(actions.getMethod("manager").invoke(null), uid);
        Object records = field(narayana.loadClass(COORDINATOR + "TwoPhaseCoordinator"), "_synchs")
                .get(action);
        return records == null ? List.of() : (Collection<?>) records;
    }

    private static Field field(Class<?> type, String name) throws NoSuchFieldException {
        Field field = type.getDeclaredField(name);
        field.setAccessible(true);
        return field;
    }

    private static Object corrected(Class<?> type, Object synchronization) {
        // At any other status, Infinispan throws, and keeps its locks for ever.
        int status = synchronization.getClass().getName().startsWith("org.infinispan.")
                ? STATUS_ROLLEDBACK
                : STATUS_UNKNOWN;
        return Proxy.newProxyInstance(
                type.getClassLoader(),
                new Class<?>[] {type},
                (self, method, arguments) -> Proxies.forward(
                        synchronization,
                        method,
                        method.getName().equals("afterCompletion") ? new Object[] {status} : arguments));
    }
}
