package dev.triumvir.servers;

import dev.triumvir.junit.internal.Scratch;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.ArrayList;
import java.util.List;
import javax.sql.XAConnection;
import javax.sql.XADataSource;
import javax.transaction.xa.XAException;
import javax.transaction.xa.XAResource;
import javax.transaction.xa.Xid;

/** A database server. All methods connect as its administrator. */
public abstract class Database extends Server {
    Database(String name) {
        super(name);
    }

    Database(String name, Scratch scratch) {
        super(name, scratch);
    }

    /** Returns the JDBC URL of a database, without user and password. */
    public abstract String url(String database);

    /** Returns the administrator's name. */
    public abstract String user();

    /** Returns the administrator's password. */
    public String password() {
        return "";
    }

    /** Creates a database. */
    public abstract void create(String database) throws SQLException;

    /** Returns the driver's own data source for a database. */
    public abstract XADataSource xaDataSource(String database) throws SQLException;

    /** Opens a connection in autocommit mode. */
    public final Connection connect(String database) throws SQLException {
        return DriverManager.getConnection(url(database), user(), password());
    }

    /** Runs statements on a new connection. */
    public final void execute(String database, String... statements) throws SQLException {
        try (Connection connection = connect(database);
                Statement statement = connection.createStatement()) {
            for (String sql : statements) {
                statement.execute(sql);
            }
        }
    }

    /** Returns the first column of a query's rows. */
    public final List<String> query(String database, String sql) throws SQLException {
        try (Connection connection = connect(database);
                Statement statement = connection.createStatement();
                ResultSet rows = statement.executeQuery(sql)) {
            var values = new ArrayList<String>();
            while (rows.next()) {
                values.add(rows.getString(1));
            }
            return values;
        }
    }

    /** Returns the prepared branches. MariaDB and MySQL list those of all databases. */
    public final List<Xid> prepared(String database) throws SQLException, XAException {
        XAConnection connection = xaDataSource(database).getXAConnection();
        try {
            return List.of(connection.getXAResource().recover(XAResource.TMSTARTRSCAN | XAResource.TMENDRSCAN));
        } finally {
            connection.close();
        }
    }
}
