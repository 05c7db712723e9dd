package dev.triumvir.spring.internal.guard;

import java.util.regex.Pattern;
import java.util.stream.Stream;

/** Recognises SQL that only reads, for servers that cannot be told to refuse writes. In doubt, SQL writes. */
final class Queries {
    private static final Pattern INERT =
            Pattern.compile("(?s)'[^']*+'|\"[^\"]*+\"|`[^`]*+`|\\[[\\w ]*+]|--[^\\r\\n]*+|/\\*(?!M?!).*?\\*/");
    private static final Pattern READS =
            Pattern.compile("(?is)[\\s(]*+((select|with|values|table|show|explain|describe|set|use)\\b.*)?");
    /** Some of these words also name functions or columns. */
    private static final Pattern WRITES = Pattern.compile("(?i)(?<![\\w.@$#])((insert|truncate|merge)\\b(?!\\s*\\()"
            + "|(update|delete|into|create|alter|drop|grant|revoke|exec|execute)\\b)");

    private Queries() {}

    static boolean onlyReads(String sql) {
        String code = INERT.matcher(sql).replaceAll(" ");
        return !WRITES.matcher(code).find() && Stream.of(code.split(";", -1)).allMatch(READS.asMatchPredicate());
    }
}
