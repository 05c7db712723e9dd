package dev.triumvir.xa.internal.link;

import java.util.Optional;
import java.util.regex.Pattern;
import java.util.stream.Collectors;

/** Reads the hosts from a driver's URL. It takes only what looks like one, because any other part may be a password. */
public final class Addresses {
    private static final Pattern PARAMETERS = Pattern.compile("(?is)(?:[?;][\\w.-]+|password|pwd)=.*");
    private static final String HOST = "(?:\\[[\\p{XDigit}:.]+]|[\\w.-]+)(?::\\d+)?";
    private static final Pattern HOSTS =
            Pattern.compile("(?:^|//|@)(" + HOST + "(?:," + HOST + ")*)(?=[/?;,)]|$)(?!.*@)");

    private Addresses() {}

    /** {@code HOST:PORT}, or several with commas. */
    public static Optional<String> hosts(String url) {
        String hosts = HOSTS.matcher(PARAMETERS.matcher(url).replaceFirst(""))
                .results()
                .map(match -> match.group(1))
                .collect(Collectors.joining(","));
        return Optional.of(hosts).filter(text -> !text.isEmpty());
    }
}
