/** The address of the database, from the environment. */
final class Settings {
    static final String ORDERS = "jdbc:postgresql://%s:%s/orders?user=%s"
            .formatted(System.getenv("PGHOST"), System.getenv("PGPORT"), System.getenv("PGUSER"));
}
