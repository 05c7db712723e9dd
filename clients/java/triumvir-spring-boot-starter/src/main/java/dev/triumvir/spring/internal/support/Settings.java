package dev.triumvir.spring.internal.support;

import static java.util.stream.Collectors.joining;

import dev.triumvir.spring.TriumvirProperties;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.function.Supplier;
import java.util.stream.Stream;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.boot.context.properties.bind.BindException;
import org.springframework.boot.context.properties.bind.BindHandler;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.context.properties.bind.UnboundConfigurationPropertiesException;
import org.springframework.boot.context.properties.bind.handler.NoUnboundElementsBindHandler;
import org.springframework.boot.context.properties.source.ConfigurationProperty;
import org.springframework.boot.context.properties.source.ConfigurationPropertyName;
import org.springframework.boot.context.properties.source.ConfigurationPropertySources;
import org.springframework.boot.context.properties.source.UnboundElementsSourceFilter;
import org.springframework.core.env.Environment;
import org.springframework.core.env.SystemEnvironmentPropertySource;
import org.springframework.util.StringUtils;

/** Reads and checks settings. Its errors name a setting, and never its value. */
public final class Settings {
    private static final Log LOG = LogFactory.getLog(Settings.class);
    private static final String TOKEN_FILE = "triumvir.token-file";
    private static final String SET_REPLICAS =
            "Set it to the HTTP addresses of all replicas. Those of `triumvir dev` are "
                    + "127.0.0.1:7501,127.0.0.1:7502,127.0.0.1:7503. If the application needs no distributed "
                    + "transactions and only writes to the outbox, set spring.jta.enabled to false.";

    private Settings() {}

    public static TriumvirProperties read(Environment environment) {
        Binder binder = Binder.get(environment);
        // The handler remembers the names that it has bound, so the second binding accepts that of the first.
        BindHandler strict = strict();
        withoutValues(() -> binder.bind("triumvir.pool.lock-timeout", Bindable.of(Duration.class), strict))
                .ifBound(timeout -> atLeast(0, timeout.toMillis(), "pool.lock-timeout"));
        TriumvirProperties properties =
                withoutValues(() -> binder.bindOrCreate("triumvir", Bindable.of(TriumvirProperties.class), strict));
        if (properties.replicas().isEmpty()) {
            throw new SetupException("triumvir.replicas is not set.", SET_REPLICAS);
        }
        warnIfOverridden(environment, "triumvir.tls", "TRIUMVIR_TLS", properties.tls());
        if (StringUtils.hasText(properties.tokenFile())) {
            warnIfOverridden(environment, TOKEN_FILE, "TRIUMVIR_TOKEN_FILE", properties.tokenFile());
        }
        TriumvirProperties.Pool pool = properties.pool();
        atLeast(0, pool.minSize(), "pool.min-size");
        int least = Math.max(1, pool.minSize());
        atLeast(least, pool.maxSize(), "pool.max-size");
        atLeast(0, pool.acquisitionTimeout().toMillis(), "pool.acquisition-timeout");
        atLeast(0, pool.maxLifetime().toMillis(), "pool.max-lifetime");
        atLeast(0, pool.leakTimeout().toMillis(), "pool.leak-timeout");
        atLeast(1, properties.jms().maxConnections(), "jms.max-connections");
        atLeast(1, properties.jms().maxSessions(), "jms.max-sessions");
        properties.datasources().forEach((name, database) -> {
            if (database.maxPoolSize() != null) {
                atLeast(least, database.maxPoolSize(), "datasources." + name + ".max-pool-size");
            }
        });
        return properties;
    }

    /** The error for an application without a cluster. The sign says what shows that it needs one. */
    public static SetupException noReplicas(String sign) {
        return new SetupException("triumvir.replicas is not set, but " + sign + ".", SET_REPLICAS);
    }

    /** An empty environment variable is unset, although Spring would let it hide the setting. */
    public static Optional<String> tokenFile(TriumvirProperties properties, Environment environment) {
        return Optional.ofNullable(properties.tokenFile())
                .filter(StringUtils::hasText)
                .or(() -> overridden(environment, TOKEN_FILE).map(setting -> resolved(environment, setting)))
                .filter(StringUtils::hasText);
    }

    /** Spring prefers an environment variable, which may be meant for the command line. */
    private static void warnIfOverridden(Environment environment, String name, String variable, String value) {
        overridden(environment, name)
                .filter(setting -> !resolved(environment, setting).equals(value))
                .ifPresent(setting -> LOG.warn("The environment variable " + variable + " overrides " + name + " from "
                        + setting.getOrigin() + ". Unset it if it is meant for the command line, which needs an "
                        + "operator's credentials, and the application its own."));
    }

    /** The setting that an environment variable hides. */
    private static Optional<ConfigurationProperty> overridden(Environment environment, String setting) {
        ConfigurationPropertyName name = ConfigurationPropertyName.of(setting);
        List<ConfigurationProperty> found = new ArrayList<>();
        ConfigurationPropertySources.get(environment)
                .forEach(source -> Stream.ofNullable(source.getConfigurationProperty(name)).forEach(found::add));
        boolean isHidden = found.size() > 1
                && found.get(0).getSource().getUnderlyingSource() instanceof SystemEnvironmentPropertySource;
        return isHidden ? Optional.of(found.get(1)) : Optional.empty();
    }

    private static String resolved(Environment environment, ConfigurationProperty setting) {
        return environment.resolvePlaceholders(setting.getValue().toString());
    }

    public static String applicationName(Environment environment) {
        String name = environment.getProperty("spring.application.name", "");
        if (name.isBlank()) {
            throw new SetupException(
                    "spring.application.name is not set.",
                    "Give all instances the same name, and keep it: it is part of the names of their resources.");
        }
        return name;
    }

    /** Refuses unknown names, except in environment variables and system properties. */
    public static BindHandler strict() {
        return new NoUnboundElementsBindHandler(BindHandler.DEFAULT, new UnboundElementsSourceFilter());
    }

    /** Replaces the binder's errors: they quote the value, which can be a password under a misspelt name. */
    public static <T> T withoutValues(Supplier<T> binding) {
        try {
            return binding.get();
        } catch (BindException e) {
            if (e.getCause() instanceof UnboundConfigurationPropertiesException unbound) {
                String names = unbound.getUnboundProperties().stream()
                        .map(property -> property.getName().toString())
                        .collect(joining(", "));
                throw new SetupException("Unknown settings: " + names + ".", "Correct or remove them.");
            }
            throw new SetupException(
                    "The value of " + e.getName() + " is not valid.",
                    "Correct it. Its type is " + e.getTarget().getType() + ".");
        }
    }

    private static void atLeast(long least, long value, String name) {
        if (value < least) {
            throw new SetupException("triumvir." + name + " is too small.", "Set it to at least " + least + ".");
        }
    }
}
