package dev.triumvir.spring.internal.pools;

import dev.triumvir.spring.TriumvirProperties.Database;
import dev.triumvir.spring.internal.support.BootVersions;
import dev.triumvir.spring.internal.support.Settings;
import io.agroal.api.AgroalDataSource;
import java.util.stream.Stream;
import javax.sql.CommonDataSource;
import javax.sql.DataSource;
import javax.sql.XADataSource;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.beans.factory.support.AbstractBeanDefinition;
import org.springframework.beans.factory.support.AutowireCandidateQualifier;
import org.springframework.beans.factory.support.BeanDefinitionRegistry;
import org.springframework.beans.factory.support.RootBeanDefinition;
import org.springframework.context.annotation.ImportBeanDefinitionRegistrar;
import org.springframework.core.env.Environment;
import org.springframework.core.type.AnnotationMetadata;
import org.springframework.jdbc.core.JdbcTemplate;

/** Registers a {@code DataSource} and a {@code JdbcTemplate} for each name below {@code triumvir.datasources}. */
public final class NamedDataSources implements ImportBeanDefinitionRegistrar {
    private final Environment environment;
    private final ListableBeanFactory beans;
    private final ClassLoader loader;

    NamedDataSources(Environment environment, BeanFactory beans, ClassLoader loader) {
        this.environment = environment;
        this.beans = (ListableBeanFactory) beans;
        this.loader = loader;
    }

    @Override
    public void registerBeanDefinitions(AnnotationMetadata metadata, BeanDefinitionRegistry registry) {
        // Boot creates its data source only if there is no default candidate, so ours must not hide it.
        boolean hasOther = environment.containsProperty("spring.datasource.url")
                || environment.containsProperty("spring.datasource.xa.data-source-class-name")
                || BootVersions.hasJdbcConnectionDetails(beans)
                || Stream.of(beans.getBeanNamesForType(CommonDataSource.class, true, false))
                        .anyMatch(bean -> isDefaultCandidate(bean, registry));
        Settings.read(environment).datasources().forEach((name, database) -> {
            RootBeanDefinition source = new RootBeanDefinition(AgroalDataSource.class, () -> pool(name, database));
            source.setDefaultCandidate(!hasOther);
            source.setDependsOn(DataSourcePools.BEAN);
            register(registry, name + "DataSource", name, source);

            RootBeanDefinition template = new RootBeanDefinition(
                    JdbcTemplate.class, () -> new JdbcTemplate(beans.getBean(name + "DataSource", DataSource.class)));
            template.setDefaultCandidate(false);
            template.setDependsOn(name + "DataSource");
            register(registry, name + "JdbcTemplate", name, template);
        });
    }

    private static void register(BeanDefinitionRegistry registry, String bean, String name, RootBeanDefinition it) {
        it.addQualifier(new AutowireCandidateQualifier(Qualifier.class, name));
        registry.registerBeanDefinition(bean, it);
    }

    private AgroalDataSource pool(String name, Database database) {
        XADataSource source = Drivers.dataSource("triumvir.datasources." + name, database, loader);
        return beans.getBean(DataSourcePools.class).pool(name, source, database);
    }

    private static boolean isDefaultCandidate(String bean, BeanDefinitionRegistry registry) {
        return !registry.containsBeanDefinition(bean)
                || !(registry.getBeanDefinition(bean) instanceof AbstractBeanDefinition definition)
                || definition.isDefaultCandidate();
    }
}
