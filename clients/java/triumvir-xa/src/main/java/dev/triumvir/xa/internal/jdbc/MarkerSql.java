package dev.triumvir.xa.internal.jdbc;

/**
 * The statements of {@link Markers}. The last two are formats, which take the table's name.
 *
 * @param findSchema has a row with the quoted name of the table's schema, if the table exists
 */
record MarkerSql(String findSchema, String create, String insert, String delete) {
    static final MarkerSql POSTGRES = new MarkerSql(
            "SELECT relnamespace::regnamespace::text FROM pg_catalog.pg_class WHERE oid = to_regclass('triumvir_step')",
            """
            CREATE TABLE triumvir_step (id text COLLATE "C" PRIMARY KEY, kind text COLLATE "C" NOT NULL,
              at_millis bigint NOT NULL, saga text NOT NULL, step text NOT NULL, refused boolean NOT NULL,
              value text NOT NULL);
            CREATE INDEX triumvir_step_age ON triumvir_step (kind, at_millis)""",
            """
            INSERT INTO %s (id, kind, at_millis, saga, step, refused, value) SELECT ?, ?, ?, ?, ?, ?, ?
            WHERE extract(epoch FROM clock_timestamp()) * 1000 < ? + 86400000
              AND (current_setting('synchronous_commit') NOT IN ('off', 'local')
                OR set_config('synchronous_commit', 'on', true) = 'on')""",
            """
            DELETE FROM %1$s WHERE id = ANY (ARRAY(
              SELECT id FROM %1$s WHERE kind = ? AND at_millis < ? ORDER BY at_millis LIMIT %2$s))""");

    static final MarkerSql MARIADB = new MarkerSql(
            """
            SELECT concat('`', replace(database(), '`', '``'), '`') FROM information_schema.tables
            WHERE table_schema = database() AND table_name = 'triumvir_step'""",
            """
            CREATE TABLE IF NOT EXISTS triumvir_step (id char(36) CHARSET ascii PRIMARY KEY, kind varchar(64) NOT NULL,
              at_millis bigint NOT NULL, saga text NOT NULL, step varchar(64) NOT NULL, refused boolean NOT NULL,
              value mediumtext NOT NULL, INDEX (kind, at_millis)) ENGINE InnoDB CHARSET utf8mb4 COLLATE utf8mb4_bin""",
            """
            INSERT INTO %s (id, kind, at_millis, saga, step, refused, value) SELECT ?, ?, ?, ?, ?, ?, ?
            FROM DUAL WHERE UNIX_TIMESTAMP() * 1000 < ? + 86400000""",
            "DELETE FROM %s WHERE kind = ? AND at_millis < ? ORDER BY at_millis, id LIMIT %s");
}
