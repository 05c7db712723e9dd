package dev.triumvir.quarkus.app;

import dev.triumvir.xa.Outbox;
import dev.triumvir.xa.Triumvir;
import io.quarkus.agroal.runtime.AgroalDataSourceUtil;
import io.quarkus.hibernate.orm.PersistenceUnit;
import io.quarkus.narayana.jta.QuarkusTransaction;
import io.smallrye.common.annotation.Identifier;
import jakarta.enterprise.context.ApplicationScoped;
import jakarta.enterprise.context.control.ActivateRequestContext;
import jakarta.enterprise.event.Event;
import jakarta.enterprise.event.Observes;
import jakarta.enterprise.event.TransactionPhase;
import jakarta.inject.Inject;
import jakarta.jms.ConnectionFactory;
import jakarta.persistence.EntityManager;
import jakarta.transaction.Transactional;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.List;
import java.util.Map;
import javax.sql.DataSource;
import org.eclipse.microprofile.config.inject.ConfigProperty;

/** Writes the name of an attempt to several places in one transaction. Nothing is idempotent. */
@ApplicationScoped
class Orders {
    @Inject
    Triumvir triumvir;

    @Inject
    EntityManager entities;

    @Inject
    @PersistenceUnit("tenants")
    EntityManager tenants;

    @Inject
    @Identifier("own")
    DataSource own;

    @Inject
    @Identifier("router")
    DataSource router;

    @Inject
    ConnectionFactory broker;

    @Inject
    Event<String> placed;

    @Inject
    Event<DataSource> written;

    @ConfigProperty(name = "shop.user")
    String shop;

    @ActivateRequestContext
    @Transactional
    void place(String attempt, List<String> actions) throws Exception {
        placed.fire(attempt);
        for (String action : actions) {
            act(attempt, action);
        }
        Steps.worked();
    }

    void succeeded(@Observes(during = TransactionPhase.AFTER_SUCCESS) String attempt) {
        System.out.println("## observed " + attempt);
    }

    void publish(@Observes(during = TransactionPhase.AFTER_SUCCESS) DataSource source) throws SQLException {
        try (Connection connection = source.getConnection()) {
            Outbox.on(connection).publish("events", "orders", "late");
        }
    }

    private void act(String attempt, String action) throws Exception {
        String row = attempt + "/" + action;
        switch (action) {
            case "entity" -> entities.persist(entity(attempt));
            case "close-unit" -> entities.getEntityManagerFactory().close();
            case "stock" -> insert(named(action), attempt);
            case "keys" -> {
                Map<String, ?> put = Map.of("put", Map.of("key", shop + "/" + attempt, "value", "x"));
                triumvir.add("keys", Map.of("operations", List.of(put)));
            }
            case "plain", "local", "loose" -> insert(named(action), row);
            case "own" -> insert(own, row);
            case "router" -> insert(router, row);
            case "suspended-loose" -> QuarkusTransaction.suspendingExisting().call(() -> insert(named("loose"), row));
            case "suspended-own" -> QuarkusTransaction.suspendingExisting().call(() -> insert(own, row));
            case "earlier-loose" -> insert(earlier(named("loose")), row);
            case "earlier-own" -> insert(earlier(own), row);
            case "earlier-statement" -> {
                try (Connection connection = earlier(named("plain"));
                        PreparedStatement statement = QuarkusTransaction.suspendingExisting()
                                .call(() -> connection.prepareStatement("insert into attempts values (?)"))) {
                    statement.setString(1, row);
                    statement.execute();
                }
            }
            case "earlier-query" -> {
                try (Connection connection = earlier(named("plain"));
                        Statement statement =
                                QuarkusTransaction.suspendingExisting().call(connection::createStatement)) {
                    statement.executeQuery("select 1").close();
                }
            }
            case "caught-loose" -> {
                try {
                    insert(named("loose"), row);
                } catch (SQLException e) {
                    System.out.println("The order goes on after " + e);
                }
            }
            case "tenant-plain", "tenant-other" -> {
                Beans.TENANT.set(action.substring("tenant-".length()));
                tenants.persist(entity(row));
            }
            case "outbox-plain", "outbox-local" -> written.fire(named(action.substring("outbox-".length())));
            case "jms" -> broker.createContext();
            case "settings" -> execute(
                    named("plain").getConnection(),
                    "insert into attempts select concat_ws(' ', ?::text, current_setting('application_name'),"
                            + " current_setting('shop.greeting'), current_setting('transaction_isolation'))",
                    attempt);
            case "disconnect" -> execute(
                    named("plain").getConnection(), "select pg_terminate_backend(pg_backend_pid()), ?::text", row);
            default -> throw new IllegalArgumentException("the action " + action + " fails");
        }
    }

    private static Attempt entity(String name) {
        var entity = new Attempt();
        entity.attempt = name;
        return entity;
    }

    /** Returns a connection that was opened outside the transaction. */
    private static Connection earlier(DataSource source) {
        return QuarkusTransaction.suspendingExisting().call(source::getConnection);
    }

    private static DataSource named(String name) {
        return AgroalDataSourceUtil.dataSourceInstance(name).get();
    }

    private static boolean insert(DataSource source, String row) throws SQLException {
        return insert(source.getConnection(), row);
    }

    private static boolean insert(Connection connection, String row) throws SQLException {
        return execute(connection, "insert into attempts values (?)", row);
    }

    private static boolean execute(Connection connection, String sql, String value) throws SQLException {
        try (connection;
                PreparedStatement statement = connection.prepareStatement(sql)) {
            statement.setString(1, value);
            return statement.execute();
        }
    }
}
