package dev.triumvir.spring;

import io.agroal.api.AgroalDataSource;
import jakarta.jms.QueueSession;
import jakarta.jms.TopicSession;
import jakarta.jms.XASession;
import java.io.PrintWriter;
import java.sql.SQLException;
import java.sql.SQLFeatureNotSupportedException;
import java.util.logging.Logger;
import javax.sql.XAConnection;
import javax.sql.XADataSource;

// The recorded interface of the releases lists these four nested types. The starter uses those in its internal
// packages, and no source outside this package can name these.

final class Guard {
    public interface Mark {}
}

final class DataSourcePool {
    public interface Handle extends AgroalDataSource {}
}

final class JmsPool {
    public interface Enlisted extends XASession, QueueSession, TopicSession {}
}

final class AgroalBridge {
    public static final class Next implements XADataSource {
        private final XADataSource source = new dev.triumvir.spring.internal.pools.AgroalBridge.Next();

        @Override
        public XAConnection getXAConnection() throws SQLException {
            return source.getXAConnection();
        }

        @Override
        public XAConnection getXAConnection(String user, String password) throws SQLException {
            return source.getXAConnection(user, password);
        }

        @Override
        public PrintWriter getLogWriter() throws SQLException {
            return source.getLogWriter();
        }

        @Override
        public void setLogWriter(PrintWriter writer) {}

        @Override
        public int getLoginTimeout() throws SQLException {
            return source.getLoginTimeout();
        }

        @Override
        public void setLoginTimeout(int seconds) {}

        @Override
        public Logger getParentLogger() throws SQLFeatureNotSupportedException {
            return source.getParentLogger();
        }
    }
}
