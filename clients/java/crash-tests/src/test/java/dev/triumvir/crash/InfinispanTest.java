package dev.triumvir.crash;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import dev.triumvir.junit.LocalCluster;
import jakarta.transaction.TransactionManager;
import org.infinispan.Cache;
import org.infinispan.configuration.cache.ConfigurationBuilder;
import org.infinispan.configuration.cache.TransactionMode;
import org.infinispan.configuration.global.GlobalConfigurationBuilder;
import org.infinispan.manager.DefaultCacheManager;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.support.TransactionTemplate;

/** An embedded Infinispan cache beside a database. It enlists itself, so Triumvir cannot wrap it. */
class InfinispanTest {
    @RegisterExtension
    static final LocalCluster cluster = LocalCluster.builder().build();

    private static ConfigurableApplicationContext context;
    private static DefaultCacheManager caches;
    private static JdbcTemplate database;
    private static TransactionTemplate transaction;

    @EnableAutoConfiguration
    static class Empty {}

    @BeforeAll
    static void start() {
        context = SpringApplication.run(
                Empty.class,
                "--spring.application.name=cached",
                "--spring.main.banner-mode=off",
                "--logging.level.root=error",
                "--spring.datasource.url=jdbc:h2:mem:cached;DB_CLOSE_DELAY=-1",
                "--triumvir.replicas=" + cluster.replicas());
        database = context.getBean(JdbcTemplate.class);
        transaction = context.getBean(TransactionTemplate.class);
        database.execute("create table names (name varchar(20))");
        caches = new DefaultCacheManager(
                new GlobalConfigurationBuilder().nonClusteredDefault().build());
    }

    @AfterAll
    static void stop() {
        caches.stop();
        context.close();
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void anXaCacheRollsTheTransactionBack(boolean cacheFirst) {
        String name = "xa-" + cacheFirst;
        Cache<String, String> cache = cache(name, true);
        assertThatThrownBy(() -> transaction.executeWithoutResult(status -> {
                    if (cacheFirst) {
                        cache.put("before", name);
                    }
                    database.update("insert into names values (?)", name);
                    cache.put("after", name);
                }))
                .isInstanceOf(UnexpectedRollbackException.class)
                .hasMessageContaining("not wrapped");
        assertThat(cache.isEmpty()).isTrue();
        assertThat(rows(name)).isZero();
    }

    @Test
    void aCacheWithoutXaFollowsTheOutcome() {
        Cache<String, String> cache = cache("non-xa", false);
        for (String name : new String[] {"kept", "dropped"}) {
            transaction.executeWithoutResult(status -> {
                cache.put(name, name);
                database.update("insert into names values (?)", name);
                if (name.equals("dropped")) {
                    status.setRollbackOnly();
                }
            });
        }
        assertThat(cache.get("kept")).isEqualTo("kept");
        assertThat(cache.get("dropped")).isNull();
        assertThat(rows("kept")).isOne();
        assertThat(rows("dropped")).isZero();
    }

    private static Integer rows(String name) {
        return database.queryForObject("select count(*) from names where name = ?", Integer.class, name);
    }

    private static Cache<String, String> cache(String name, boolean xa) {
        var settings = new ConfigurationBuilder();
        settings.transaction()
                .mode(xa ? TransactionMode.FULL_XA : TransactionMode.NON_XA)
                .transactionManagerLookup(() -> context.getBean(TransactionManager.class));
        return caches.createCache(name, settings.build());
    }
}
