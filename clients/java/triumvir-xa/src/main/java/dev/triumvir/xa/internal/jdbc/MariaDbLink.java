package dev.triumvir.xa.internal.jdbc;

import dev.triumvir.xa.internal.link.BranchId;
import dev.triumvir.xa.internal.link.Failures;
import dev.triumvir.xa.internal.link.Receipt;
import dev.triumvir.xa.internal.support.Log;
import dev.triumvir.xa.internal.support.Worker;
import java.lang.reflect.Field;
import java.net.Socket;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.regex.Pattern;
import javax.sql.XAConnection;
import javax.sql.XADataSource;
import javax.transaction.xa.XAException;
import javax.transaction.xa.XAResource;

/**
 * A connection to MariaDB or MySQL.
 *
 * <p>MySQL detaches a branch when it is prepared. MariaDB does so only when the connection has ended. While it ends, XA
 * COMMIT from elsewhere can answer OK, commit nothing, and hide the branch until the server restarts.
 */
final class MariaDbLink extends SqlLink {
    private static final Pattern ONE_HOST = Pattern.compile("(?s)jdbc:(?:mariadb|mysql)://[^,?]*(?:\\?.*)?");
    private static final Pattern RECONNECT = Pattern.compile("(?i)autoReconnect\\w*=(?:true|yes)");

    private static final int NUMBER_DIGITS = 7;
    private static final int START_DIGITS = 5;
    private static final int UNKNOWN_THREAD = 1094;
    private static final int NOT_SUPPORTED = 1235;
    private static final int KILLS_MAX = 50;
    private static final long PAUSE_MILLIS = 20;
    private static final long CLOSE_MILLIS = 1000;

    private final XADataSource source;
    private final Call client = driverMethod("org.mariadb.jdbc.Connection", "getClient");
    /**
     * The connection's number, and when the server has started: after a restart, another connection has that number.
     */
    private final String id;

    /** Names the server and the second of its start. It is empty if the server does not tell them. */
    private final String identity;

    private final Call login;
    private final Object firstLogin;

    private final boolean isMariaDb;
    /** Whether the server is MariaDB with a binary log, where a crash can take back XA COMMIT ... ONE PHASE. */
    private final boolean losesOnePhase;

    private final GaleraGuard galera;
    private final SemiSync semiSync;
    private final AbandonedSessions abandoned;
    /** The server's number. Behind a proxy, the driver knows another one. */
    private final long session;
    /** As the server was when this connection began. Recovery may still be looking at the former primary. */
    private final boolean waitedAfterCommit;
    /** Whether this session of MariaDB gives up each branch when it prepares it. */
    private volatile boolean detaches;

    private volatile boolean hasForcedAutoCommit;
    /** Whether the server has refused XA START, as Galera does. */
    private volatile boolean lacksXa;

    MariaDbLink(XADataSource source, XAConnection xa, Connection handle, Standby standby) throws SQLException {
        super(xa, handle);
        this.source = source;
        // After a restart or a failover, a new session can have the former number. Its context is another object.
        Call ofMariaDb = driverMethod("org.mariadb.jdbc.Connection", "getContext");
        login = ofMariaDb == null ? driverMethod("com.mysql.cj.jdbc.JdbcConnection", "getId") : ofMariaDb;
        firstLogin = login();
        isMariaDb = MariaDbInfo.isMariaDb(handle);
        semiSync = standby.semiSync;
        abandoned = standby.abandoned;
        abandoned.admit(handle);
        identity = server().identity().orElse("");
        session = Long.parseLong(ask("connection_id()"));
        losesOnePhase = isMariaDb && ask("@@log_bin + 0").equals("1");
        waitedAfterCommit = semiSync.look(handle);
        id = isMariaDb ? lastDigits(session, NUMBER_DIGITS) + lastDigits(startSecond(), START_DIGITS) : "";
        galera = new GaleraGuard(handle, mayReconnect());
    }

    private String ask(String expression) throws SQLException {
        return ServerSettings.read(handle, "select 'value', " + expression).get("value");
    }

    private long startSecond() throws SQLException {
        if (identity.isEmpty()) {
            throw new SQLException("MariaDB does not show its uptime");
        }
        return Long.parseLong(identity.substring(identity.lastIndexOf('/') + 1));
    }

    private static String lastDigits(long number, int count) {
        String digits = "0".repeat(count) + Long.toUnsignedString(number, 36);
        return digits.substring(digits.length() - count);
    }

    @Override
    public String id() {
        return id;
    }

    @Override
    public XAResource driver() {
        return galera.resourceOr(super.driver());
    }

    @Override
    public void start(BranchId branch, int flags, boolean isLocal) throws XAException {
        try {
            if (!isLocal || !(lacksXa || losesOnePhase)) {
                super.start(branch, flags, isLocal);
                return;
            }
        } catch (XAException e) {
            lacksXa = e.getCause() instanceof SQLException sql && sql.getErrorCode() == NOT_SUPPORTED;
            if (!isLocal || !lacksXa) {
                throw e;
            }
        }
        try {
            galera.begin();
        } catch (SQLException e) {
            throw Failures.ofDriver(e);
        }
    }

    @Override
    Guard newGuard() {
        return galera;
    }

    @Override
    public void checkLeak() throws SQLException {
        galera.release();
    }

    private boolean mayReconnect() throws SQLException {
        Call properties = driverMethod("com.mysql.cj.jdbc.JdbcConnection", "getProperties");
        boolean mayReconnect = !ONE_HOST.matcher(String.valueOf(handle.getMetaData().getURL())).matches();
        try {
            return mayReconnect
                    || (properties != null
                            && RECONNECT.matcher(String.valueOf(properties.run())).find());
        } catch (ReflectiveOperationException e) {
            return true;
        }
    }

    /** Both drivers reconnect by themselves if the URL has several hosts. */
    @Override
    public boolean hasReconnected() {
        return !login().equals(firstLogin);
    }

    private Object login() {
        try {
            return login == null ? "" : login.run();
        } catch (ReflectiveOperationException e) {
            return "";
        }
    }

    /** The driver's own cancel would send the session's number to whichever server has the address now. */
    @Override
    public void cancel() throws SQLException {
        XAConnection other = source.getXAConnection();
        try {
            kill(other.getConnection(), session);
        } finally {
            other.close();
        }
    }

    /**
     * Kills a session of the server at which this link began, and returns whether it was there. On another server, after
     * a restart, and if the driver reconnects between the two statements, the variable is null and names no session.
     */
    private boolean kill(Connection through, long number) throws SQLException {
        String choose = "set @triumvir_session = if(binary (" + MariaDbInfo.IDENTITY + ") = ?, " + number + ", null)";
        try (PreparedStatement choice = through.prepareStatement(choose);
                Statement statement = through.createStatement()) {
            choice.setString(1, identity);
            choice.execute();
            statement.execute("kill connection @triumvir_session");
            return true;
        } catch (SQLException e) {
            if (e.getErrorCode() != UNKNOWN_THREAD) {
                throw e;
            }
            return false;
        }
    }

    /** MariaDB's driver closes its socket only when no thread waits there for an answer, also in {@code abort}. */
    @Override
    public void destroy() {
        abandoned.add(session);
        var closed = new CompletableFuture<Void>();
        if (client != null) {
            var _ = closed.orTimeout(CLOSE_MILLIS, TimeUnit.MILLISECONDS).exceptionally(timeout -> {
                try {
                    closeSocket(client.run());
                } catch (ReflectiveOperationException | RuntimeException e) {
                    whenUnprotected.accept("no timeout can free a thread that waits in this MariaDB driver: " + e);
                }
                return null;
            });
        }
        super.destroy();
        closed.complete(null);
    }

    /** With several hosts, the driver's client has another one inside. */
    private static void closeSocket(Object client) throws ReflectiveOperationException {
        for (Class<?> type = client.getClass(); type != null; type = type.getSuperclass()) {
            for (Field field : type.getDeclaredFields()) {
                if (field.getName().matches("socket|currentClient")) {
                    field.setAccessible(true);
                    Object value = field.get(client);
                    if (value instanceof Socket socket) {
                        Log.quietly(socket::close);
                    } else if (value != null) {
                        closeSocket(value);
                    }
                    return;
                }
            }
        }
        throw new NoSuchFieldException("the socket of " + client.getClass().getName());
    }

    @Override
    public Optional<String> inspect() throws SQLException {
        semiSync.look(handle);
        return ServerSettings.ofMariaDb(handle);
    }

    /**
     * At the wait point AFTER_COMMIT, MariaDB waits for its replica only when the session's transaction is over. In the
     * mode in which a binary log is replayed, XA PREPARE detaches the branch, as in MySQL, and so it waits.
     */
    @Override
    public boolean prepare(BranchId branch) throws XAException, SQLException {
        if (isMariaDb && !detaches && (waitedAfterCommit || semiSync.waitsAfterCommit())) {
            execute("set session pseudo_slave_mode = 1");
            detaches = true;
        }
        boolean isPrepared = super.prepare(branch);
        // The server ends a detached branch only in autocommit mode.
        if (detaches && !handle.getAutoCommit()) {
            hasForcedAutoCommit = true;
            handle.setAutoCommit(true);
        }
        return isPrepared;
    }

    /** The branch stays attached, because the wait of its commit for the replica covers the prepare, too. */
    @Override
    public boolean prepareIfOnePhaseIsUnsafe(BranchId branch) throws XAException, SQLException {
        if (!losesOnePhase || galera.isNeeded()) {
            return false;
        }
        if (detaches) {
            execute("set session pseudo_slave_mode = 0");
            detaches = false;
        }
        return super.prepare(branch);
    }

    private void execute(String sql) throws SQLException {
        try (Statement statement = handle.createStatement()) {
            statement.execute(sql);
        }
    }

    @Override
    public void released() throws SQLException {
        super.released();
        if (hasForcedAutoCommit) {
            hasForcedAutoCommit = false;
            handle.setAutoCommit(false);
        }
    }

    @Override
    public boolean wasEmpty(Exception error) {
        return detaches && Failures.hasCode(error, XAException.XA_RBROLLBACK);
    }

    @Override
    public Receipt receipt(boolean isOnePhase) throws SQLException {
        Receipt receipt = semiSync.receipt(handle);
        // Only a branch that is one of several can give its number to another resource.
        Receipt draws = !isOnePhase && galera.takeDraw() ? Sequences.receipt(handle) : Receipt.NONE;
        return limit -> receipt.isDurable(limit) && draws.isDurable(limit) && !hasReconnected();
    }

    @Override
    public boolean awaitStandby(Duration limit) throws SQLException {
        return semiSync.catchesUp(handle, limit) && !hasReconnected();
    }

    /** KILL says whether the connection is in the process list, also if that does not show it to this user. */
    @Override
    public void evict(String other) throws SQLException {
        if (id.isEmpty() || other.equals(id) || !other.endsWith(id.substring(NUMBER_DIGITS))) {
            return;
        }
        long number = Long.parseLong(other, 0, NUMBER_DIGITS, 36);
        for (int kills = 0; kills < KILLS_MAX; kills++) {
            if (!kill(handle, number)) {
                return;
            }
            Worker.sleep(PAUSE_MILLIS);
        }
        throw new SQLException("the connection " + number + " was killed, but has not ended yet");
    }

    @Override
    public String statement(String verb, BranchId branch) {
        return "XA " + verb + " '" + branch.transaction() + "','" + branch.qualifier() + "'," + BranchId.FORMAT;
    }
}
