package dev.triumvir.spring;

import dev.triumvir.spring.TriumvirProperties.Database;
import io.agroal.api.AgroalDataSource;
import java.sql.SQLException;
import java.util.LinkedHashMap;
import java.util.Map;
import javax.sql.CommonDataSource;
import javax.sql.DataSource;
import javax.sql.XADataSource;
import org.springframework.beans.BeanUtils;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.beans.factory.support.AutowireCandidateQualifier;
import org.springframework.beans.factory.support.BeanDefinitionRegistry;
import org.springframework.beans.factory.support.RootBeanDefinition;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.context.properties.source.ConfigurationPropertySources;
import org.springframework.boot.jdbc.DatabaseDriver;
import org.springframework.context.annotation.ImportBeanDefinitionRegistrar;
import org.springframework.core.env.Environment;
import org.springframework.core.env.MapPropertySource;
import org.springframework.core.type.AnnotationMetadata;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.util.ClassUtils;

/** Registers a {@code DataSource} and a {@code JdbcTemplate} for each name below {@code triumvir.datasources}. */
final class NamedDataSources implements ImportBeanDefinitionRegistrar {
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
                || beans.getBeanNamesForType(CommonDataSource.class, true, false).length > 0;
        Settings.read(environment).datasources().forEach((name, database) -> {
            RootBeanDefinition source = new RootBeanDefinition(AgroalDataSource.class, () -> pool(name, database));
            source.setDefaultCandidate(!hasOther);
            source.setDependsOn(JdbcConfiguration.POOLS);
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
        String prefix = "triumvir.datasources." + name;
        XADataSource source = instantiate(prefix, database);
        configure(source, prefix, database);
        try {
            return beans.getBean(DataSourcePools.class).pool(name, source, database.maxPoolSize());
        } catch (SQLException e) {
            throw new IllegalStateException("Cannot create the pool of " + prefix, e);
        }
    }

    private XADataSource instantiate(String prefix, Database database) {
        String className = database.xa().dataSourceClassName();
        if (className == null && database.url() != null && database.url().startsWith("jdbc:")) {
            className = DatabaseDriver.fromJdbcUrl(database.url()).getXaDataSourceClassName();
        }
        if (className == null) {
            throw new SetupException(
                    prefix + ".url is missing, or no XA driver is known for it.",
                    "Set a URL such as jdbc:postgresql://HOST/DATABASE, or " + prefix + ".xa.data-source-class-name.");
        }
        if (!ClassUtils.isPresent(className, loader)) {
            throw new SetupException(
                    prefix + " needs the class " + className + ", which is missing.", "Add the driver's dependency.");
        }
        if (BeanUtils.instantiateClass(ClassUtils.resolveClassName(className, loader)) instanceof XADataSource source) {
            return source;
        }
        throw new SetupException(
                className + " is not an XADataSource.", "Correct " + prefix + ".xa.data-source-class-name.");
    }

    private static void configure(XADataSource source, String prefix, Database database) {
        Map<String, String> values = new LinkedHashMap<>();
        values.put("url", database.url());
        values.put("user", database.username());
        values.put("password", database.password());
        values.forEach((key, value) -> set(source, prefix, key, value));
        database.xa().properties().forEach((key, value) -> set(source, prefix + ".xa.properties", key, value));
    }

    /** One at a time, since a driver's URL can reset the other properties. */
    private static void set(XADataSource source, String prefix, String key, String value) {
        if (value != null) {
            MapPropertySource one = new MapPropertySource(prefix, Map.of("xa." + key, value));
            Binder binder = new Binder(ConfigurationPropertySources.from(one));
            try {
                Settings.withoutValues(() -> binder.bind("xa", Bindable.ofInstance(source), Settings.strict()));
            } catch (SetupException e) {
                throw new SetupException(
                        source.getClass().getName() + " refuses " + key + " of " + prefix + ".",
                        "Correct its name or its value.");
            }
        }
    }
}
