package dev.triumvir.servers;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.util.List;
import java.util.stream.Stream;

/** PgBouncer in transaction mode. TRIUMVIR_TEST_PGBOUNCER may name the directory of its program. */
public final class PgBouncer extends Server {
    private final Database postgres;
    private final int size;

    private PgBouncer(Database postgres, int size) {
        super("pgbouncer");
        this.postgres = postgres;
        this.size = size;
    }

    /** Starts a pooler with so many connections to each database of the server. */
    public static PgBouncer start(Database postgres, int size) {
        return started(new PgBouncer(postgres, size));
    }

    /** Returns the JDBC URL of a database. Older versions of PgBouncer lose named statements. */
    public String url(String database) {
        return "jdbc:postgresql://" + address() + "/" + database + "?prepareThreshold=0";
    }

    @Override
    void install() throws IOException {
        Files.writeString(directory().resolve("pgbouncer.ini"), """
                [databases]
                * = host=127.0.0.1 port=%s user=postgres
                [pgbouncer]
                listen_addr = 127.0.0.1
                listen_port = %s
                unix_socket_dir =
                auth_type = any
                pool_mode = transaction
                default_pool_size = %s
                ignore_startup_parameters = extra_float_digits
                """.formatted(postgres.port(), port(), size));
    }

    @Override
    List<String> command() {
        String program = Programs.find("pgbouncer", "TRIUMVIR_TEST_PGBOUNCER", Stream.of(Path.of("/usr/sbin")));
        return Programs.ROOT ? List.of(program, "--user=nobody", "pgbouncer.ini") : List.of(program, "pgbouncer.ini");
    }

    @Override
    void probe() throws SQLException {
        DriverManager.getConnection(url("postgres"), "postgres", "").close();
    }
}
