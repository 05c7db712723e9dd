package dev.triumvir.xa.internal.support;

import java.io.PrintWriter;
import java.io.StringWriter;
import java.lang.System.Logger.Level;
import java.util.logging.Logger;
import java.util.regex.Pattern;
import javax.transaction.xa.XAException;

/** The package's logger, and errors as text without passwords. */
public final class Log {
    private static final System.Logger LOGGER = System.getLogger("dev.triumvir.xa");
    private static final Pattern PASSWORD =
            Pattern.compile("(?i)(?<=password=|pwd=|secret=)[^&;\\s]+|(?<=://)[^/\\s]+(?=@)");
    private static final int CAUSES_MAX = 5;
    private static final int LENGTH_MAX = 500;
    private static final int TRACE_END_CHARS = 4096;
    private static final Thread NO_HOOK = new Thread(null, () -> {}, "triumvir-probe", 0, false);

    private Log() {}

    /** A step that may fail. */
    public interface Step {
        void run() throws Exception;
    }

    public static void info(String text) {
        LOGGER.log(Level.INFO, text);
    }

    public static void warn(String text) {
        LOGGER.log(Level.WARNING, text);
        if (isSilenced()) {
            System.err.println("WARNING dev.triumvir.xa: " + text);
        }
    }

    /** The JDK removes its log handlers as soon as the JVM begins to shut down, which is before a drain. */
    private static boolean isSilenced() {
        try {
            Runtime.getRuntime().removeShutdownHook(NO_HOOK);
            return false;
        } catch (IllegalStateException shuttingDown) {
            return Logger.getLogger("").getHandlers().length == 0;
        }
    }

    /** With the stack trace, for an error in the application's code that no caller can catch. */
    public static void warn(String text, Throwable error) {
        LOGGER.log(Level.WARNING, text, error);
    }

    public static void error(String text) {
        LOGGER.log(Level.ERROR, text);
    }

    /** Runs a step whose failure changes nothing, such as closing a broken connection. */
    public static void quietly(Step step) {
        try {
            step.run();
        } catch (Exception e) {
            LOGGER.log(Level.DEBUG, () -> "ignored: " + describe(e));
        }
    }

    /** The messages of an error and its causes. */
    public static String describe(Throwable error) {
        var text = new StringBuilder();
        Throwable cause = error;
        for (int depth = 0; cause != null && depth < CAUSES_MAX; depth++, cause = cause.getCause()) {
            String message = cause.getMessage();
            if (message == null) {
                message = cause instanceof XAException xa
                        ? "XA error " + xa.errorCode
                        : cause.getClass().getName();
            }
            if (text.indexOf(message) < 0) {
                text.append(text.isEmpty() ? "" : ": ").append(message);
            }
        }
        return clean(text.toString());
    }

    /** The stack trace with its causes. Of a long one, only the two ends. */
    public static String trace(Throwable error) {
        var trace = new StringWriter();
        error.printStackTrace(new PrintWriter(trace));
        var text = new StringBuilder(PASSWORD.matcher(trace.toString()).replaceAll("***"));
        if (text.length() > 2 * TRACE_END_CHARS) {
            text.replace(TRACE_END_CHARS, text.length() - TRACE_END_CHARS, "\n...\n");
        }
        return text.toString();
    }

    /** Makes foreign text fit for one line of a log. */
    public static String clean(String text) {
        String line = PASSWORD.matcher(text).replaceAll("***").replaceAll("[\\s\\p{Cntrl}]+", " ");
        return line.codePointCount(0, line.length()) <= LENGTH_MAX
                ? line
                : line.substring(0, line.offsetByCodePoints(0, LENGTH_MAX)) + "...";
    }
}
