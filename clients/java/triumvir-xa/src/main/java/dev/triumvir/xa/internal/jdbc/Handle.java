package dev.triumvir.xa.internal.jdbc;

import dev.triumvir.xa.internal.commit.Member;
import dev.triumvir.xa.internal.commit.Timers;
import dev.triumvir.xa.internal.commit.Transaction;
import dev.triumvir.xa.internal.commit.Turn;
import dev.triumvir.xa.internal.support.Log;
import dev.triumvir.xa.internal.support.Proxies;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Method;
import java.sql.Array;
import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.ArrayList;
import java.util.List;

/**
 * The connection that the application works with. Its statements, result sets and metadata are proxies, too, as far as
 * the {@link Guard} must see their calls. Each proxy has the public interfaces of the driver's object.
 */
final class Handle {
    final Connection connection;

    private final WrappedConnection owner;
    private final Member member;
    private final Guard guard;
    private volatile boolean isReturned;
    /** Whether {@code setAutoCommit(true)} may commit the application's own work, which can take any time. */
    private volatile boolean mayHaveLocalWork;

    Handle(WrappedConnection owner, Member member, SqlLink link) {
        this.owner = owner;
        this.member = member;
        guard = link.guard();
        var watched = new Watched(link.handle, null, null);
        InvocationHandler handler = (self, method, arguments) -> {
            if (method.getName().equals("close")) {
                giveBack();
                return null;
            }
            return isReturned ? whenClosed(method) : watched.invoke(self, method, arguments);
        };
        connection = (Connection) Proxies.like(link.handle, member, handler);
    }

    private void giveBack() throws SQLException {
        if (!isReturned && !owner.isClosed()) {
            isReturned = true;
            owner.returned();
        }
    }

    private Object whenClosed(Method method) throws SQLException {
        return switch (method.getName()) {
            case "isClosed" -> true;
            case "isValid" -> false;
            case "abort" -> null;
            default -> throw owner.closedError();
        };
    }

    /** The transaction rolls back, also if the application catches this error. */
    private SQLException refuse(Transaction transaction, String what) {
        String mistake = what + " on " + member + Guard.REFUSAL;
        transaction.doom(mistake);
        return new SQLException(mistake, "2D000");
    }

    private static boolean isDriversOwn(Method method) {
        return !method.getDeclaringClass().getPackageName().equals("java.sql");
    }

    /** Stands before one object of the driver. */
    private final class Watched implements InvocationHandler {
        private final Object target;
        /** The proxy that has returned it. */
        private final Object parent;
        /** The text of a prepared statement, or null. */
        private final String prepared;

        private final List<String> batch = new ArrayList<>();

        Watched(Object target, Object parent, String prepared) {
            this.target = target;
            this.parent = parent;
            this.prepared = prepared;
        }

        @Override
        public Object invoke(Object self, Method method, Object[] arguments) throws Throwable {
            String name = method.getName();
            if (owner.isClosed()) {
                if (target instanceof Connection && !name.equals("close")) {
                    return whenClosed(method);
                } else if (name.startsWith("exec")) {
                    throw owner.closedError();
                } else if (name.equals("close")) {
                    // The transaction may have committed, and must not seem to fail.
                    Log.quietly(((AutoCloseable) target)::close);
                    return null;
                }
            }
            String text = arguments != null && arguments[0] instanceof String sql ? sql : null;
            List<String> texts = texts(name, text, arguments);
            Transaction transaction = member.transaction();
            boolean isValue = method.getReturnType().isPrimitive() || method.getReturnType() == String.class;
            if (!isValue && isDriversOwn(method)) {
                guard.mayExpose(transaction != null);
            }
            Object result = transaction == null
                    ? outsideBranch(method, arguments)
                    : inBranch(transaction, texts, method, arguments);
            return isValue || result == null || result instanceof String
                    ? result
                    : present(result, self, method, arguments);
        }

        /** The SQL that this call sends. */
        private List<String> texts(String name, String text, Object[] arguments) {
            if (name.equals("addBatch") && text != null) {
                batch.add(text);
            } else if (name.endsWith("Batch") && !name.equals("addBatch") && !batch.isEmpty()) {
                List<String> all = List.copyOf(batch);
                batch.clear();
                return name.startsWith("exec") ? all : List.of();
            } else if (name.startsWith("exec") && (text != null || prepared != null)) {
                return List.of(text == null ? prepared : text);
            } else if (name.equals("rollback") && arguments != null) {
                return List.of("rollback to a savepoint");
            }
            return List.of();
        }

        /** A pool pings and changes settings around a branch, where the transaction's timer does not reach. */
        private Object outsideBranch(Method method, Object[] arguments) throws Throwable {
            String name = method.getName();
            if (name.startsWith("exec") || name.startsWith("prepare") || name.equals("unwrap")) {
                mayHaveLocalWork = true;
            }
            boolean isShort = switch (name) {
                case "setAutoCommit" -> !mayHaveLocalWork || !(Boolean) arguments[0];
                case "setReadOnly", "setTransactionIsolation", "setSchema", "setCatalog" -> true;
                case "isValid" -> (Integer) arguments[0] == 0;
                default -> false;
            };
            if (!isShort) {
                return Proxies.forward(target, method, arguments);
            }
            Timers.Timer timer = member.closeAfterCommitTimeout();
            try {
                return Proxies.forward(target, method, arguments);
            } finally {
                timer.cancel();
            }
        }

        private Object inBranch(Transaction transaction, List<String> texts, Method method, Object[] arguments)
                throws Throwable {
            String name = method.getName();
            mayHaveLocalWork = false;
            // Some prepared statements have no proxy.
            if (!texts.isEmpty() || name.startsWith("prepare")) {
                Turn.uses(member.resource.name(), transaction);
            }
            if (target instanceof Connection
                    && (name.equals("commit")
                            || (name.equals("rollback") && arguments == null)
                            || (name.equals("setAutoCommit") && (Boolean) arguments[0])
                            || (name.equals("setTransactionIsolation") && guard.endsAtIsolation()))) {
                throw refuse(transaction, name + "()");
            }
            for (String sql : texts) {
                if (guard.endsBranch(sql)) {
                    throw refuse(transaction, guard.endings());
                }
            }
            if (texts.isEmpty()) {
                return Proxies.forward(target, method, arguments);
            }
            String sql = texts.size() == 1 ? texts.get(0) : String.join(Guard.SEPARATOR, texts);
            try {
                guard.before(sql);
                Object result = Proxies.forward(target, method, arguments);
                guard.after(sql);
                return result;
            } catch (SQLException e) {
                guard.afterError(e);
                if (guard.losesBranch(e)) {
                    transaction.doom(member + " has lost its branch: " + Log.describe(e));
                    member.destroy();
                }
                throw e;
            }
        }

        /** What the application gets in place of a result. */
        private Object present(Object result, Object self, Method method, Object[] arguments) {
            String name = method.getName();
            // The metadata of pgJDBC has a connection with more interfaces.
            if (name.equals("getConnection") && Proxies.hasInterfaces(connection, result)) {
                return connection;
            }
            if (name.equals("getStatement") && parent instanceof Statement) {
                return parent;
            }
            boolean isUnwrap = name.equals("unwrap");
            // The application may cast the others to the driver's classes.
            boolean isWatched = name.equals("createStatement")
                    || (name.startsWith("prepare") && guard.watches(String.valueOf(arguments[0])));
            if (!guard.isNeeded() && !isWatched) {
                return result;
            }
            Class<?> wanted = arguments != null && arguments[arguments.length - 1] instanceof Class<?> type
                    ? type
                    : method.getReturnType();
            boolean leadsToServer = result instanceof Statement
                    || result instanceof ResultSet
                    || result instanceof DatabaseMetaData
                    || result instanceof Connection;
            // The statements of a pooled connection are the driver's proxies anyway, and must lead back to this one.
            boolean isCastable = isUnwrap || !(result instanceof Statement);
            if (leadsToServer && isCastable && guard.mayExpose(member.transaction() != null)) {
                return result;
            }
            if (leadsToServer && (wanted.isInterface() || wanted == Object.class)) {
                String sql = name.startsWith("prepare") ? (String) arguments[0] : isUnwrap ? prepared : null;
                return Proxies.like(result, new Watched(result, isUnwrap ? parent : self, sql));
            }
            if (leadsToServer || result instanceof Array || isDriversOwn(method)) {
                guard.exposed(result, member.transaction() != null);
            }
            return result;
        }
    }
}
