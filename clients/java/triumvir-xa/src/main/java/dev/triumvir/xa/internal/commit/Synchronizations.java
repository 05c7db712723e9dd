package dev.triumvir.xa.internal.commit;

import dev.triumvir.xa.internal.support.Proxies;
import java.lang.reflect.Field;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import javax.transaction.xa.Xid;

/**
 * Corrects what Narayana tells the synchronizations of a transaction whose outcome is unknown.
 *
 * <p>Narayana turns each XA error of a commit into either a rollback or {@code STATUS_COMMITTED}, and has no hook for
 * that. So this class replaces the synchronizations in its private fields, only in such a transaction.
 */
public final class Synchronizations {
    private static final String XID = "com.arjuna.ats.jta.xa.XidImple";
    private static final String COORDINATOR = "com.arjuna.ats.arjuna.coordinator.";
    private static final String RECORD = "com.arjuna.ats.internal.jta.resources.arjunacore.SynchronizationImple";
    private static final int STATUS_ROLLEDBACK = 4;
    private static final int STATUS_UNKNOWN = 5;

    /** By Narayana's class of Xids. */
    private static final ClassValue<Internals> INTERNALS = new ClassValue<>() {
        @Override
        protected Internals computeValue(Class<?> xid) {
            try {
                return Internals.of(xid);
            } catch (ReflectiveOperationException | RuntimeException e) {
                throw new IllegalStateException("this version of Narayana would tell synchronizations that a transaction"
                        + " is committed while its outcome is unknown. Use one that Triumvir supports: " + e, e);
            }
        }
    };

    /** The way from an Xid to the synchronizations of its transaction. */
    private record Internals(Method uid, Method manager, Method action, Field records, Field synchronization) {
        static Internals of(Class<?> xid) throws ReflectiveOperationException {
            ClassLoader narayana = xid.getClassLoader();
            Method uid = xid.getMethod("getTransactionUid");
            Class<?> actions = narayana.loadClass(COORDINATOR + "ActionManager");
            return new Internals(
                    uid,
                    actions.getMethod("manager"),
                    actions.getMethod("get", uid.getReturnType()),
                    field(narayana.loadClass(COORDINATOR + "TwoPhaseCoordinator"), "_synchs"),
                    field(narayana.loadClass(RECORD), "_theSynch"));
        }

        List<?> records(Xid outer) throws ReflectiveOperationException {
            Object all = records.get(action.invoke(manager.invoke(null), uid.invoke(outer)));
            return all instanceof Collection<?> some
                    ? some.stream().filter(synchronization.getDeclaringClass()::isInstance).toList()
                    : List.of();
        }

        void correct(Xid outer) throws ReflectiveOperationException {
            for (Object record : records(outer)) {
                synchronization.set(record, corrected(synchronization.getType(), synchronization.get(record)));
            }
        }
    }

    private Synchronizations() {}

    /** Throws {@link IllegalStateException} if these are the Xids of a Narayana that cannot be corrected. */
    public static void check(Class<? extends Xid> xid) {
        if (xid.getName().equals(XID)) {
            var _ = INTERNALS.get(xid);
        }
    }

    /** Call it inside the commit. It does nothing with another transaction manager. */
    static void tellUnknown(Xid outer) throws ReflectiveOperationException {
        if (outer != null && outer.getClass().getName().equals(XID)) {
            INTERNALS.get(outer.getClass()).correct(outer);
        }
    }

    /** Call it inside the commit. There are none with another transaction manager. */
    static List<Object> of(Xid outer) throws ReflectiveOperationException {
        var found = new ArrayList<Object>();
        if (outer != null && outer.getClass().getName().equals(XID)) {
            Internals internals = INTERNALS.get(outer.getClass());
            for (Object record : internals.records(outer)) {
                found.add(internals.synchronization.get(record));
            }
        }
        return found;
    }

    static Field field(Class<?> type, String name) throws NoSuchFieldException {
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
