package dev.triumvir.spring;

import static dev.triumvir.spring.Servers.having;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import dev.triumvir.spring.internal.support.Settings;
import dev.triumvir.spring.internal.support.SetupException;
import dev.triumvir.xa.Status;
import dev.triumvir.xa.Triumvir;
import jakarta.jms.ConnectionFactory;
import java.io.InputStream;
import java.sql.SQLException;
import java.util.Map;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.boot.jdbc.XADataSourceWrapper;
import org.springframework.boot.jms.XAConnectionFactoryWrapper;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Primary;
import org.springframework.core.env.MapPropertySource;
import org.springframework.core.env.StandardEnvironment;
import org.springframework.core.env.SystemEnvironmentPropertySource;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;
import org.springframework.jms.config.DefaultJmsListenerContainerFactory;
import org.springframework.jms.connection.CachingConnectionFactory;
import org.springframework.jms.listener.DefaultMessageListenerContainer;
import org.springframework.orm.jpa.LocalContainerEntityManagerFactoryBean;
import org.springframework.orm.jpa.vendor.HibernateJpaVendorAdapter;
import org.springframework.transaction.jta.JtaTransactionManager;

/** What the start accepts, and what it refuses. */
@ExtendWith(OutputCaptureExtension.class)
class SetupTest {
    private static final String SECRET = "s3cr3t";

    @ParameterizedTest
    @CsvSource(
            delimiter = '|',
            textBlock =
                    """
            triumvir.replicas                  | ''                                   | triumvir.replicas is not set
            triumvir.replicas                  | tv1:port                             | tv1:port
            spring.application.name            | ''                                   | spring.application.name
            triumvir.tls                       | no-such-directory                    | no-such-directory
            triumvir.token-file                | no-such-token                        | no-such-token does not exist
            triumvir.token-file                | eyJs3cr3t                            | the token itself
            triumvir.commit-timeout            | soon                                 | triumvir.commit-timeout
            triumvir.pool.max-size             | 0                                    | triumvir.pool.max-size
            triumvir.datasources.stock.pasword | s3cr3t                               | stock.pasword
            triumvir.datasources.more.password | s3cr3t                               | datasources.more.url
            triumvir.datasources.more.url      | postgres://me:s3cr3t@127.0.0.1/db    | datasources.more.url
            triumvir.datasources.more.url      | jdbc:postgresql://:x/?password=s3cr3t | refuses url
            triumvir.datasources.more.url      | jdbc:oracle:thin:me/s3cr3t@127.0.0.1 | Add the driver
            triumvir.datasources.stock.xa.properties.pasword | s3cr3t                 | refuses pasword
            """)
    void aBadSettingIsNamedWithoutItsPassword(String name, String value, String message, CapturedOutput output) {
        assertThatThrownBy(() -> Shop.builder().set(name, value).run().close())
                .hasStackTraceContaining(SetupException.class.getName());
        assertThat(output.getAll()).contains("APPLICATION FAILED TO START", message).doesNotContain(SECRET);
    }

    @Test
    void aVariableOfTheCommandLineThatOverridesASettingIsNamed(CapturedOutput output) {
        StandardEnvironment environment = new StandardEnvironment();
        String variables = StandardEnvironment.SYSTEM_ENVIRONMENT_PROPERTY_SOURCE_NAME;
        Map<String, Object> values = Map.of("TRIUMVIR_REPLICAS", "tv1:7401", "TRIUMVIR_TLS", "certs");
        environment.getPropertySources().replace(variables, new SystemEnvironmentPropertySource(variables, values));
        Map<String, Object> same = Map.of("triumvir.replicas", "tv1:7501", "triumvir.tls", "${TRIUMVIR_TLS}");
        environment.getPropertySources().addLast(new MapPropertySource("file", same));
        assertThat(Settings.read(environment).replicas()).containsExactly("tv1:7401");
        assertThat(output.getAll()).doesNotContain(" overrides triumvir");

        environment.getPropertySources().replace("file", new MapPropertySource("file", Map.of("triumvir.tls", "own")));
        assertThat(Settings.read(environment).tls()).isEqualTo("certs");
        assertThat(output.getAll()).contains("TRIUMVIR_TLS overrides triumvir.tls");
    }

    @ParameterizedTest
    @CsvSource({"named, named", "'', own"})
    void theVariableForATokenWinsUnlessItIsEmpty(String variable, String expected, CapturedOutput output) {
        StandardEnvironment environment = new StandardEnvironment();
        String variables = StandardEnvironment.SYSTEM_ENVIRONMENT_PROPERTY_SOURCE_NAME;
        Map<String, Object> values = Map.of("TRIUMVIR_REPLICAS", "tv1:7501", "TRIUMVIR_TOKEN_FILE", variable);
        environment.getPropertySources().replace(variables, new SystemEnvironmentPropertySource(variables, values));
        environment.getPropertySources().addLast(new MapPropertySource("file", Map.of("triumvir.token-file", "own")));

        assertThat(Settings.tokenFile(Settings.read(environment), environment)).contains(expected);
        assertThat(output.getAll().contains("TRIUMVIR_TOKEN_FILE overrides")).isEqualTo(!variable.isEmpty());
    }

    static class Outsiders {
        @Bean(defaultCandidate = false)
        DataSource reports() {
            return new DriverManagerDataSource(Servers.orders().url("orders"), Servers.orders().user(), "");
        }

        @Bean(defaultCandidate = false)
        DataSource halfRouted(DataSource orders, @Qualifier("reports") DataSource reports) {
            return router(orders, reports);
        }

        @Bean
        DataSourceTransactionManager localManager(DataSource orders) {
            return new DataSourceTransactionManager(orders);
        }

        @Bean
        LocalContainerEntityManagerFactoryBean localEntities(DataSource orders) {
            LocalContainerEntityManagerFactoryBean factory = new LocalContainerEntityManagerFactoryBean();
            factory.setDataSource(orders);
            factory.setPackagesToScan(Order.class.getPackageName());
            factory.setJpaVendorAdapter(new HibernateJpaVendorAdapter());
            return factory;
        }

        @Bean
        @Primary
        ConnectionFactory broker(XAConnectionFactoryWrapper wrapper) throws Exception {
            return wrapper.wrapConnectionFactory(Servers.classic().xaConnectionFactory());
        }

        @Bean
        ConnectionFactory plainBroker() {
            return Servers.classic().connectionFactory();
        }

        @Bean
        ConnectionFactory cachedBroker(ConnectionFactory broker) {
            return new CachingConnectionFactory(broker);
        }

        @Bean
        DefaultJmsListenerContainerFactory localListeners(ConnectionFactory broker) {
            DefaultJmsListenerContainerFactory factory = new DefaultJmsListenerContainerFactory();
            factory.setConnectionFactory(broker);
            return factory;
        }

        @Bean
        DefaultJmsListenerContainerFactory cachedListeners(ConnectionFactory broker, JtaTransactionManager manager) {
            DefaultJmsListenerContainerFactory factory = localListeners(broker);
            factory.setTransactionManager(manager);
            factory.setCacheLevel(DefaultMessageListenerContainer.CACHE_CONSUMER);
            return factory;
        }

        @Bean
        DefaultMessageListenerContainer localContainer(ConnectionFactory broker) {
            DefaultMessageListenerContainer container = new DefaultMessageListenerContainer();
            container.setConnectionFactory(broker);
            container.setDestinationName("unused");
            container.setAutoStartup(false);
            return container;
        }

        @Bean
        DefaultMessageListenerContainer goodContainer(ConnectionFactory broker, JtaTransactionManager manager) {
            DefaultMessageListenerContainer container = localContainer(broker);
            container.setTransactionManager(manager);
            return container;
        }
    }

    @Test
    void beansThatWouldStayOutsideAreNamedUnlessTheyAreListed() {
        Shop.Builder builder = Shop.builder().with(Outsiders.class);
        String problem = assertThatThrownBy(() -> builder.run().close())
                .isInstanceOf(SetupException.class)
                .actual()
                .getMessage();
        String names = problem.substring(problem.indexOf(": ") + 2, problem.indexOf('.'));
        assertThat(names.split(", "))
                .containsExactlyInAnyOrder(
                        "reports",
                        "halfRouted",
                        "localManager",
                        "localEntities",
                        "plainBroker",
                        "cachedBroker",
                        "localListeners",
                        "cachedListeners",
                        "localContainer");
        builder.set("triumvir.non-xa-beans", names).run().close();
    }

    /** As an application has them for Narayana's starter. */
    static class OwnBeans {
        @Bean
        DataSource first(XADataSourceWrapper wrapper) throws Exception {
            return wrapper.wrapDataSource(Servers.orders().xaDataSource("orders"));
        }

        @Bean("second")
        DataSource another(XADataSourceWrapper wrapper) throws Exception {
            return wrapper.wrapDataSource(Servers.stock().xaDataSource("stock"));
        }

        @Bean
        @Primary
        DataSource routed(@Qualifier("first") DataSource first) {
            return router(first, new LazyConnectionDataSourceProxy(first));
        }

        @Bean
        JdbcTemplate stock(@Qualifier("second") DataSource second) {
            return new JdbcTemplate(second);
        }

        @Bean
        JdbcTemplate orders(DataSource routed) {
            return new JdbcTemplate(routed);
        }
    }

    @Test
    void beansFromBootsWrapperParticipateUnderTheirNames() throws SQLException {
        int number = Servers.nextNumber();
        try (Shop shop = Shop.builder()
                .unset("spring.datasource")
                .unset("triumvir.datasources")
                .with(OwnBeans.class)
                .start()) {
            assertThat(shop.triumvir().status().resources())
                    .extracting(Status.Resource::name)
                    .containsExactlyInAnyOrder("first", "second");
            shop.transactions.required(() -> shop.place(number));
            assertThat(having(number)).hasSize(2);
        }
    }

    @Test
    void namedDataSourcesNeedNoneOfBootAndCloseWithTheApplication() {
        DataSource source;
        try (ConfigurableApplicationContext context = Shop.builder()
                .unset("spring.datasource")
                .set("triumvir.datasources.stock.xa.properties.login-timeout", 177)
                .run()) {
            source = context.getBean(DataSource.class);
            assertThat(new JdbcTemplate(source).queryForObject("select database()", String.class))
                    .isEqualTo("stock");
            assertThat(context.getBean(JtaTransactionManager.class).getDefaultTimeout())
                    .isEqualTo(240);
        }
        assertThatThrownBy(source::getConnection).hasMessageContaining("closed");
    }

    static class OneOwnBean {
        @Bean
        DataSource own(XADataSourceWrapper wrapper) throws Exception {
            return wrapper.wrapDataSource(Servers.orders().xaDataSource("orders"));
        }
    }

    @Test
    void aNamedDataSourceDoesNotHideTheApplicationsOwn() throws SQLException {
        int number = Servers.nextNumber();
        try (Shop shop = Shop.builder().unset("spring.datasource").with(OneOwnBean.class).start()) {
            shop.transactions.required(() -> shop.place(number));
            assertThat(having(number)).hasSize(2);
        }
    }

    @Test
    void theStarterCanBeSwitchedOff() {
        try (ConfigurableApplicationContext context =
                Shop.builder().unset("triumvir").set("spring.jta.enabled", false).run()) {
            assertThat(context.getBeanNamesForType(Triumvir.class)).isEmpty();
            assertThat(context.getBeanNamesForType(JtaTransactionManager.class)).isEmpty();
        }
    }

    @Test
    void theJarDescribesItsSettings() throws Exception {
        StringBuilder all = new StringBuilder();
        var files = getClass().getClassLoader().getResources("META-INF/spring-configuration-metadata.json");
        while (files.hasMoreElements()) {
            try (InputStream file = files.nextElement().openStream()) {
                all.append(new String(file.readAllBytes(), UTF_8));
            }
        }
        assertThat(all.indexOf("\"triumvir.recovery.scan-interval\"")).isPositive();
        assertThat(all.indexOf("How often each resource is scanned")).isPositive();
        assertThat(all.indexOf("\"management.health.triumvir.enabled\"")).isPositive();
        assertThat(all.indexOf("\"triumvir.pool.lock-timeout\"")).isPositive();
    }

    private static DataSource router(DataSource usual, DataSource other) {
        AbstractRoutingDataSource router = new AbstractRoutingDataSource() {
            @Override
            protected Object determineCurrentLookupKey() {
                return "usual";
            }
        };
        router.setTargetDataSources(Map.of("usual", usual, "other", other));
        return router;
    }
}
