package dev.triumvir.xa.internal.jdbc;

import dev.triumvir.xa.internal.link.BranchId;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.Base64;
import java.util.regex.Pattern;
import javax.sql.XAConnection;
import javax.transaction.xa.XAException;

/** A connection to PostgreSQL. */
final class PostgresLink extends SqlLink {
    private static final String CONNECTION = "org.postgresql.core.BaseConnection";
    private static final String COMMENT = "--[^\\n]*+|/\\*.*?\\*/";
    private static final Pattern QUOTED = Pattern.compile("(?is)" + COMMENT
            + "|\\be'(?:[^'\\\\]++|\\\\.|'')*+'|'[^']*+'|\"[^\"]*+\"|(\\$(?:[a-z_]\\w*+)?\\$).*?\\1"
            + "|\\bbegin\\s++atomic\\b.*?;\\s*+end\\b");
    private static final Pattern END = Pattern.compile("(?is)(?:\\s++|" + COMMENT + ")*+"
            + "(?:commit|end|abort|prepare\\s++transaction|rollback(?!\\s++(?:work\\s++|transaction\\s++)?to\\b))\\b");

    private final Call state = driverMethod(CONNECTION, "getTransactionState");
    private final Call cancel = driverMethod(CONNECTION, "cancelQuery");

    PostgresLink(XAConnection xa, Connection handle) throws SQLException {
        super(xa, handle);
    }

    @Override
    public void cancel() throws ReflectiveOperationException {
        if (cancel != null) {
            cancel.run();
        }
    }

    /** After a failed statement, PREPARE TRANSACTION and COMMIT roll back, and report no error. */
    @Override
    public void checkIntact() throws SQLException {
        if (state == null) {
            try (Statement statement = handle.createStatement()) {
                statement.execute("select 1");
            }
            return;
        }
        try {
            if (state.run().toString().equals("FAILED")) {
                throw new SQLException("a statement has failed, and the application has caught the error", "25P02");
            }
        } catch (ReflectiveOperationException e) {
            throw new SQLException("cannot read the state of the transaction", e);
        }
    }

    /** On a read-only connection, the driver prepares the branch, and then votes read-only. */
    @Override
    public boolean prepare(BranchId branch) throws XAException {
        driver().prepare(branch);
        return true;
    }

    @Override
    public boolean endsTransaction(String sql) {
        if (sql.indexOf(';') < 0) {
            return END.matcher(sql).lookingAt();
        }
        for (String statement : QUOTED.matcher(sql).replaceAll(" ").split(";", -1)) {
            if (END.matcher(statement).lookingAt()) {
                return true;
            }
        }
        return false;
    }

    @Override
    public String statement(String verb, BranchId branch) {
        Base64.Encoder base64 = Base64.getEncoder();
        return verb + " PREPARED '" + BranchId.FORMAT + "_" + base64.encodeToString(branch.getGlobalTransactionId())
                + "_" + base64.encodeToString(branch.getBranchQualifier()) + "'";
    }
}
