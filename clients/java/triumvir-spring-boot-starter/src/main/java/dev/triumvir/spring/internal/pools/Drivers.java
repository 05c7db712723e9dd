package dev.triumvir.spring.internal.pools;

import dev.triumvir.spring.TriumvirProperties.Database;
import dev.triumvir.spring.internal.support.Settings;
import dev.triumvir.spring.internal.support.SetupException;
import java.util.LinkedHashMap;
import java.util.Map;
import javax.sql.XADataSource;
import org.springframework.beans.BeanUtils;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.context.properties.source.ConfigurationPropertySources;
import org.springframework.boot.jdbc.DatabaseDriver;
import org.springframework.core.env.MapPropertySource;
import org.springframework.util.ClassUtils;

/** Creates a driver's own data source from settings. Errors name the settings by their prefix, and quote no value. */
public final class Drivers {
    private Drivers() {}

    public static XADataSource dataSource(String prefix, Database database, ClassLoader loader) {
        XADataSource source = instantiate(prefix, database, loader);
        configure(source, prefix, database);
        return source;
    }

    private static XADataSource instantiate(String prefix, Database database, ClassLoader loader) {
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
