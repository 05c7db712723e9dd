package dev.triumvir.xa.internal.jdbc;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.triumvir.xa.internal.cluster.Json;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.function.UnaryOperator;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** The cluster's statements for one table of markers. The table's name is null until it is found. */
record MarkerSql(Json templates, boolean isPostgres, String table) {
    private static final Pattern PLACEHOLDER = Pattern.compile("\\{(\\w+)}");
    private static final Pattern HARMLESS = Pattern.compile("[\\w.-]*");

    static String hex(String text) {
        return HexFormat.of().formatHex(text.getBytes(UTF_8));
    }

    static String unhex(String digits) {
        return new String(HexFormat.of().parseHex(digits), UTF_8);
    }

    /** The statement with this name. The values are parameters, so that the server can keep its plan. */
    PreparedStatement prepare(Connection connection, String name, Map<String, ?> values) throws SQLException {
        List<String> parameters = new ArrayList<>();
        PreparedStatement statement = connection.prepareStatement(fill(templates.text(name), values, value -> {
            parameters.add(value);
            return "?";
        }));
        for (int i = 0; i < parameters.size(); i++) {
            statement.setString(i + 1, parameters.get(i));
        }
        return statement;
    }

    /** The list of statements with this name. The values are in their text. */
    String[] texts(String name, Map<String, ?> values) {
        return templates.list(name).stream()
                .map(template -> fill((String) template, values, value -> "'" + value + "'"))
                .toArray(String[]::new);
    }

    private String fill(String template, Map<String, ?> values, UnaryOperator<String> write) {
        return PLACEHOLDER.matcher(template).replaceAll(found -> {
            if (found.group(1).equals("table")) {
                return Matcher.quoteReplacement(table);
            }
            Object value = values.get(found.group(1));
            if (value == null || !HARMLESS.matcher(value.toString()).matches()) {
                throw new IllegalArgumentException("the SQL of a local step has no valid value for " + found.group());
            }
            return write.apply(value.toString());
        });
    }
}
