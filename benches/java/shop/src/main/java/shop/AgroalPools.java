package shop;

import io.agroal.api.AgroalDataSource;
import io.agroal.api.configuration.supplier.AgroalDataSourceConfigurationSupplier;
import io.agroal.narayana.NarayanaTransactionIntegration;
import jakarta.transaction.TransactionManager;
import jakarta.transaction.TransactionSynchronizationRegistry;
import org.jboss.tm.XAResourceRecoveryRegistry;
import org.postgresql.xa.PGXADataSource;
import org.springframework.boot.jdbc.XADataSourceWrapper;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;

/** Only for {@code narayana-agroal}: the pool that Narayana's starter advises, in place of its own. */
@Configuration
class AgroalPools {
    @Bean
    XADataSourceWrapper agroal(
            TransactionManager manager,
            TransactionSynchronizationRegistry registry,
            XAResourceRecoveryRegistry recovery) {
        return source -> {
            PGXADataSource postgres = (PGXADataSource) source;
            String name = "port" + postgres.getPortNumbers()[0];
            AgroalDataSourceConfigurationSupplier configuration = new AgroalDataSourceConfigurationSupplier();
            configuration
                    .connectionPoolConfiguration()
                    .maxSize(65)
                    .transactionIntegration(
                            new NarayanaTransactionIntegration(manager, registry, name, false, recovery))
                    .connectionFactoryConfiguration()
                    .connectionProviderClass(PGXADataSource.class)
                    .jdbcUrl(postgres.getUrl())
                    .xaProperty("user", postgres.getUser());
            return AgroalDataSource.from(configuration);
        };
    }
}
