package dev.triumvir.xa;

import dev.triumvir.servers.Database;
import dev.triumvir.xa.internal.link.BranchId;
import java.sql.SQLException;
import java.util.List;
import java.util.Optional;
import javax.sql.XAConnection;
import javax.transaction.xa.XAException;
import javax.transaction.xa.XAResource;
import javax.transaction.xa.Xid;

/** A database under a name that only one test uses. Its rows begin with that name. */
record Store(String name, Database server, String database) {
    String insert(String item) {
        return "insert into items values ('" + name + ":" + item + "')";
    }

    List<String> items() throws SQLException {
        return server.query(database, "select item from items where item like '" + name + ":%' order by item").stream()
                .map(item -> item.substring(name.length() + 1))
                .toList();
    }

    List<BranchId> prepared() throws SQLException, XAException {
        return branches(name, server.prepared(database));
    }

    static List<BranchId> branches(String name, List<Xid> all) {
        return all.stream()
                .map(BranchId::of)
                .flatMap(Optional::stream)
                .filter(branch -> branch.resource().startsWith(name + "@"))
                .toList();
    }

    /** Leaves a prepared branch, as a dead instance does. */
    void plant(Xid xid, String item) throws SQLException, XAException {
        XAConnection connection = server.xaDataSource(database).getXAConnection();
        try (var statement = connection.getConnection().createStatement()) {
            XAResource resource = connection.getXAResource();
            resource.start(xid, XAResource.TMNOFLAGS);
            statement.execute(insert(item));
            resource.end(xid, XAResource.TMSUCCESS);
            resource.prepare(xid);
        } finally {
            connection.close();
        }
    }
}
