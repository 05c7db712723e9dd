//! The statements that create the table, and those that extend it.

/// The definition for PostgreSQL. With a second index on `id`, the planner could read past other destinations' rows.
pub const POSTGRES: &str = r#"CREATE TABLE triumvir_outbox (
    id bigint GENERATED ALWAYS AS IDENTITY,
    at text COLLATE "C" NOT NULL,
    part text NOT NULL,
    created timestamptz NOT NULL DEFAULT clock_timestamp(),
    state text COLLATE "C" NOT NULL DEFAULT 'ready' CHECK (state IN ('ready', 'bad', 'waiting')),
    error text,
    PRIMARY KEY (at, state, id)
) WITH (autovacuum_vacuum_scale_factor = 0.02);
"#;

/// The definition for MariaDB and MySQL.
pub const MYSQL: &str = "CREATE TABLE triumvir_outbox (
    id bigint NOT NULL AUTO_INCREMENT PRIMARY KEY,
    at varchar(200) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
    part longtext CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
    created datetime(6) NOT NULL DEFAULT (utc_timestamp(6)),
    state enum('ready', 'bad', 'waiting') NOT NULL DEFAULT 'ready',
    error text CHARACTER SET utf8mb4,
    KEY queue (at, state, id)
) ENGINE = InnoDB;
";

/// Adds the earliest time and kept rows in PostgreSQL. Other rows have no entry in the new indexes.
pub const EXTEND_POSTGRES: &str = "ALTER TABLE triumvir_outbox
    ADD COLUMN IF NOT EXISTS not_before timestamptz,
    ADD COLUMN IF NOT EXISTS sent_at timestamptz,
    DROP CONSTRAINT IF EXISTS triumvir_outbox_state_check,
    ADD CONSTRAINT triumvir_outbox_state_check CHECK (state IN ('ready', 'bad', 'waiting', 'later', 'sent'));
CREATE INDEX IF NOT EXISTS triumvir_outbox_later ON triumvir_outbox (at, not_before) WHERE state = 'later';
CREATE INDEX IF NOT EXISTS triumvir_outbox_sent ON triumvir_outbox (sent_at) WHERE state = 'sent';
";

/// The same for MariaDB and MySQL. With the type `timestamp`, `now()` is right in any time zone.
pub const EXTEND_MYSQL: &str = "ALTER TABLE triumvir_outbox
    ADD COLUMN not_before timestamp(6) NULL DEFAULT NULL,
    ADD COLUMN sent_at datetime(6) NULL,
    MODIFY state enum('ready', 'bad', 'waiting', 'later', 'sent') NOT NULL DEFAULT 'ready',
    ADD KEY later (at, state, not_before),
    ADD KEY sent (sent_at);
";
