package dev.triumvir.spring;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.bind.DefaultValue;

/**
 * The settings below {@code triumvir}.
 *
 * @param replicas HTTP addresses of all replicas, as HOST:PORT. Required.
 * @param tls Directory with ca.crt, and either tls.crt and tls.key for mTLS, or a file named token.
 * @param tokenFile File with a token, which is sent in place of a certificate. Then triumvir.tls needs only ca.crt.
 * @param instanceName Name of this instance in the console. Defaults to host name and process id.
 * @param commitTimeout How long a commit waits for the cluster before its outcome is unknown.
 * @param recovery Timing of recovery.
 * @param datasources More data sources, by name. Each becomes a DataSource and a JdbcTemplate with this qualifier.
 * @param pool Connection pool of each data source.
 * @param jms Connection factories.
 * @param nonXaBeans Names of beans whose work is meant to stay outside the transaction.
 */
@ConfigurationProperties("triumvir")
public record TriumvirProperties(
        @DefaultValue List<String> replicas,
        String tls,
        String tokenFile,
        String instanceName,
        @DefaultValue("10s") Duration commitTimeout,
        @DefaultValue Recovery recovery,
        @DefaultValue Map<String, Database> datasources,
        @DefaultValue Pool pool,
        @DefaultValue Jms jms,
        @DefaultValue List<String> nonXaBeans) {
    /**
     * The timing of recovery.
     *
     * @param delay How long a prepared branch is left to the instance that has prepared it.
     * @param scanInterval How often each resource is scanned for prepared branches.
     * @param owedInterval How often the cluster is asked for commits that a resource has not confirmed.
     */
    public record Recovery(
            @DefaultValue("3s") Duration delay,
            @DefaultValue("1s") Duration scanInterval,
            @DefaultValue("10s") Duration owedInterval) {}

    /**
     * A data source. The names are those below {@code spring.datasource}.
     *
     * @param url JDBC URL.
     * @param username Login user.
     * @param password Login password.
     * @param xa Settings of the driver.
     * @param maxPoolSize Most connections in the pool. Defaults to triumvir.pool.max-size.
     * @param initSql SQL that runs on each new connection. Defaults to triumvir.pool.init-sql.
     */
    public record Database(
            String url, String username, String password, @DefaultValue Xa xa, Integer maxPoolSize, String initSql) {
        @Override
        public String toString() {
            return "Database[username=" + username + "]";
        }
    }

    /**
     * The settings of a driver.
     *
     * @param dataSourceClassName Class of the XADataSource. Defaults to the one for the URL.
     * @param properties Properties to set on the XADataSource.
     */
    public record Xa(String dataSourceClassName, @DefaultValue Map<String, String> properties) {
        @Override
        public String toString() {
            return "Xa[dataSourceClassName=" + dataSourceClassName + "]";
        }
    }

    /**
     * The connection pool of each data source.
     *
     * @param maxSize Most connections. Recovery opens one more.
     * @param minSize Connections that stay open when they are idle.
     * @param acquisitionTimeout How long a thread waits for a connection.
     * @param maxLifetime Age at which a connection is replaced. 0 means never.
     * @param initSql SQL that runs on each new connection.
     * @param leakTimeout How long a connection may be in use outside a transaction before a warning says where it was
     *     taken. 0 means no warning.
     * @param lockTimeout With several databases, how long a transaction waits for a lock, or for a connection to a
     *     further database. 0 means no such limit.
     */
    public record Pool(
            @DefaultValue("10") int maxSize,
            @DefaultValue("0") int minSize,
            @DefaultValue("30s") Duration acquisitionTimeout,
            @DefaultValue("30m") Duration maxLifetime,
            String initSql,
            @DefaultValue("0s") Duration leakTimeout,
            @DefaultValue("0s") Duration lockTimeout) {}

    /**
     * The connection factories.
     *
     * @param maxConnections Most connections of each factory. Transactions share them.
     * @param maxSessions Most sessions on each connection.
     * @param addresses Address of the broker by the name of the resource, for other brokers than ActiveMQ Classic and
     *     Artemis. Any text that is the same in all instances.
     */
    public record Jms(
            @DefaultValue("1") int maxConnections,
            @DefaultValue("500") int maxSessions,
            @DefaultValue Map<String, String> addresses) {}
}
