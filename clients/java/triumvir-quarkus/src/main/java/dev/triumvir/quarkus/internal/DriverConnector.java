package dev.triumvir.quarkus.internal;

import io.agroal.api.AgroalDataSourceListener;
import io.agroal.api.configuration.AgroalConnectionFactoryConfiguration;
import io.agroal.pool.ConnectionFactory;
import java.sql.SQLException;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import javax.sql.XAConnection;
import org.jboss.logging.Logger;

/** Opens the driver's connections as Agroal does, with current credentials. The pool and recovery both use it. */
final class DriverConnector extends Connector implements AgroalDataSourceListener {
    private static final Logger LOG = Logger.getLogger(DriverConnector.class);

    private final String name;
    private final AgroalConnectionFactoryConfiguration settings;
    private final Set<String> warnings = ConcurrentHashMap.newKeySet();

    DriverConnector(String name, AgroalConnectionFactoryConfiguration settings) {
        this.name = name;
        this.settings = settings;
    }

    /** A factory sets user and password one after the other, so two threads cannot share one. */
    @Override
    public XAConnection getXAConnection() throws SQLException {
        return new ConnectionFactory(settings, this).createConnection();
    }

    @Override
    public void onWarning(String message) {
        if (warnings.add(message)) {
            LOG.warnf("Datasource '%s': %s", name, message);
        }
    }
}
