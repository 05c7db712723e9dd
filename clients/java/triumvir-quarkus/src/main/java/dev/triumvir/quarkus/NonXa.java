package dev.triumvir.quarkus;

import dev.triumvir.quarkus.internal.Guard;
import java.util.Objects;

/** Declares that a data source or a JMS connection factory of your own stays outside transactions. */
public final class NonXa {
    private NonXa() {}

    /**
     * Returns a proxy that the start check accepts as a bean. Outside a transaction, it works like the target. Inside
     * one, it refuses all work, and the transaction rolls back.
     *
     * <p>Connections that the target takes from Quarkus's XA data sources pass unchanged. So a data source that routes
     * to those participates in transactions.
     *
     * @param type {@code javax.sql.DataSource} or {@code jakarta.jms.ConnectionFactory}
     */
    public static <T> T guard(Class<T> type, T target) {
        return Guard.around(type, Objects.requireNonNull(target, "target"));
    }
}
