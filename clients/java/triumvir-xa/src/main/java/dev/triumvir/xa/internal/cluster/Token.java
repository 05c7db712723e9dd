package dev.triumvir.xa.internal.cluster;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.triumvir.xa.internal.support.Log;
import java.io.IOException;
import java.io.InputStream;
import java.nio.file.AccessDeniedException;
import java.nio.file.Files;
import java.nio.file.NoSuchFileException;
import java.nio.file.Path;
import java.util.List;

/** Finds and reads the file with a token. No error quotes its content. */
public final class Token {
    private static final int BYTES_MAX = 64 << 10;
    /** With an address after it, the system property that a LocalCluster of triumvir-junit sets while it runs. */
    private static final String LOCAL_CLUSTER = "dev.triumvir.junit.replica.";

    private Token() {}

    /**
     * The setting, or else the variable. Both may be null, and so may the result. The variable's file is not for a
     * test's cluster, also if Spring has made a setting of it.
     */
    public static Path file(Path setting, String variable, List<String> replicas) {
        Path named = variable == null || variable.isEmpty() ? null : Path.of(variable);
        if (setting != null && !setting.toString().isEmpty() && !setting.equals(named)) {
            return setting;
        }
        boolean isLocal = !replicas.isEmpty()
                && replicas.stream().allMatch(address -> Boolean.getBoolean(LOCAL_CLUSTER + address.strip()));
        return isLocal ? null : named;
    }

    static String read(Path file) {
        byte[] content;
        try (InputStream in = Files.newInputStream(file)) {
            content = in.readNBytes(BYTES_MAX + 1);
        } catch (NoSuchFileException e) {
            throw unusable(file, "does not exist");
        } catch (IOException e) {
            String reason = e instanceof AccessDeniedException ? "permission denied" : Log.describe(e);
            throw unusable(file, "cannot be read: " + reason);
        }
        String text = new String(content, UTF_8);
        String token = text.substring(text.startsWith("\uFEFF") ? 1 : 0).strip();
        if (token.isEmpty()) {
            throw unusable(file, "is empty");
        }
        if (content.length > BYTES_MAX || token.chars().anyMatch(one -> one < '!' || one > '~')) {
            throw unusable(file, "must have one token of at most 64 KiB, in ASCII without spaces");
        }
        return token;
    }

    private static IllegalArgumentException unusable(Path file, String why) {
        // Every JWT begins like this.
        if (String.valueOf(file.getFileName()).startsWith("eyJ")) {
            return new IllegalArgumentException("token file: its setting has the token itself, and must have a path");
        }
        return new IllegalArgumentException("token file: " + file + " " + why);
    }
}
