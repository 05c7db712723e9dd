package dev.triumvir.xa.internal.recovery;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.triumvir.xa.internal.link.Site;
import java.math.BigInteger;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;

/** Computes {@code NAME@PLACE} for the servers of one resource. */
final class Places {
    private static final int DIGITS = 6;

    private final String application;
    private final String name;
    private final Map<Site, String> known = new ConcurrentHashMap<>();

    Places(String application, String name) {
        this.application = application;
        this.name = name;
    }

    String of(Site site) {
        return known.computeIfAbsent(
                site, one -> ofLocation(one.location() + (one.server().isEmpty() ? "" : "\n" + one.server())));
    }

    /** The name of a server that tells no id. Packages of 634e3262 use it for all servers. */
    String ofLocation(String location) {
        try {
            byte[] hash = MessageDigest.getInstance("SHA-256").digest((application + "\n" + location).getBytes(UTF_8));
            String digits = new BigInteger(1, hash).toString(36);
            return name + "@" + digits.substring(digits.length() - DIGITS);
        } catch (NoSuchAlgorithmException e) {
            throw new IllegalStateException("every JDK has SHA-256", e);
        }
    }
}
