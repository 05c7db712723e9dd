package dev.triumvir.quarkus.internal;

import io.quarkus.runtime.annotations.ConfigPhase;
import io.quarkus.runtime.annotations.ConfigRoot;
import io.smallrye.config.ConfigMapping;
import io.smallrye.config.WithDefault;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Optional;

/** The settings below {@code quarkus.triumvir}. */
@ConfigMapping(prefix = "quarkus.triumvir")
@ConfigRoot(phase = ConfigPhase.RUN_TIME)
public interface TriumvirConfig {
    /** HTTP addresses of all replicas, as HOST:PORT. Required. */
    Optional<List<String>> replicas();

    /** Directory with ca.crt, and either tls.crt and tls.key for mTLS, or a file named token. */
    Optional<Path> tls();

    /** File with a token, which is sent in place of a certificate. Defaults to TRIUMVIR_TOKEN_FILE. */
    Optional<Path> tokenFile();

    /** The same in all instances. It is part of the names of their resources. */
    @WithDefault("${quarkus.application.name}")
    String applicationName();

    /** Name of this instance in the console. Defaults to host name and process id. */
    Optional<String> instanceName();

    /** How long a commit waits for the cluster before its outcome is unknown. */
    @WithDefault("10s")
    Duration commitTimeout();

    /** Names of the data sources that are meant to have no XA. */
    Optional<List<String>> nonXaDatasources();

    /** Timing of recovery. */
    Recovery recovery();

    /** The timing of recovery. */
    interface Recovery {
        /** How long a prepared branch is left to the instance that has prepared it. */
        @WithDefault("3s")
        Duration delay();

        /** How often each resource is scanned for prepared branches. */
        @WithDefault("1s")
        Duration scanInterval();

        /** How often the cluster is asked for commits that a resource has not confirmed. */
        @WithDefault("10s")
        Duration owedInterval();
    }
}
