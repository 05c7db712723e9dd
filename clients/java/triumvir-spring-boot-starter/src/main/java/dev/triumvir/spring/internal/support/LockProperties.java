package dev.triumvir.spring.internal.support;

import java.time.Duration;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.bind.DefaultValue;

/**
 * A further setting of the pools. The released records get no more components, which would break record patterns.
 *
 * @param lockTimeout With several databases, how long a transaction waits for a lock, or for a connection to a
 *     further database. 0 means no such limit.
 */
@ConfigurationProperties("triumvir.pool")
public record LockProperties(@DefaultValue("0s") Duration lockTimeout) {}
