package dev.triumvir.crash.app;

import java.io.PrintWriter;
import java.net.URI;
import java.sql.SQLException;
import java.util.logging.Logger;
import javax.sql.XAConnection;
import javax.sql.XADataSource;
import org.apache.derby.jdbc.ClientXADataSource;
import org.springframework.beans.BeanUtils;
import org.springframework.beans.BeanWrapperImpl;
import org.springframework.boot.jdbc.DatabaseDriver;
import org.springframework.util.ClassUtils;

/** The driver's data source for a URL, with {@link Steps} in its connections. */
public final class ObservedDataSource implements XADataSource {
    private XADataSource driver;

    public void setUrl(String url) {
        if (url.startsWith("jdbc:derby:")) {
            URI address = URI.create(url.substring("jdbc:".length()));
            var derby = new ClientXADataSource();
            derby.setServerName(address.getHost());
            derby.setPortNumber(address.getPort());
            derby.setDatabaseName(address.getPath().substring(1));
            driver = derby;
        } else {
            Class<?> type =
                    ClassUtils.resolveClassName(DatabaseDriver.fromJdbcUrl(url).getXaDataSourceClassName(), null);
            driver = (XADataSource) BeanUtils.instantiateClass(type);
            new BeanWrapperImpl(driver).setPropertyValue("url", url);
        }
    }

    public void setUser(String user) {
        new BeanWrapperImpl(driver).setPropertyValue("user", user);
    }

    public void setPassword(String password) {
        new BeanWrapperImpl(driver).setPropertyValue("password", password);
    }

    @Override
    public XAConnection getXAConnection() throws SQLException {
        return Steps.observe(XAConnection.class, driver.getXAConnection());
    }

    @Override
    public XAConnection getXAConnection(String user, String password) {
        throw new UnsupportedOperationException();
    }

    @Override
    public PrintWriter getLogWriter() {
        return null;
    }

    @Override
    public void setLogWriter(PrintWriter writer) {}

    @Override
    public int getLoginTimeout() {
        return 0;
    }

    @Override
    public void setLoginTimeout(int seconds) {}

    @Override
    public Logger getParentLogger() {
        throw new UnsupportedOperationException();
    }
}
