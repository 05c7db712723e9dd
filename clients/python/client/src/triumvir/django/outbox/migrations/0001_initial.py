"""Creates the table that `triumvir outbox table` prints. SQLite gets one for tests."""

from typing import Any

from django.db import NotSupportedError, migrations, router
from django.db.migrations.operations.base import Operation

TABLES = {
    "postgresql": """CREATE TABLE triumvir_outbox (
    id bigint GENERATED ALWAYS AS IDENTITY,
    at text COLLATE "C" NOT NULL,
    part text NOT NULL,
    created timestamptz NOT NULL DEFAULT clock_timestamp(),
    state text COLLATE "C" NOT NULL DEFAULT 'ready' CHECK (state IN ('ready', 'bad', 'waiting')),
    error text,
    PRIMARY KEY (at, state, id)
) WITH (autovacuum_vacuum_scale_factor = 0.02)""",
    "mysql": """CREATE TABLE triumvir_outbox (
    id bigint NOT NULL AUTO_INCREMENT PRIMARY KEY,
    at varchar(200) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
    part longtext CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
    created datetime(6) NOT NULL DEFAULT (utc_timestamp(6)),
    state enum('ready', 'bad', 'waiting') NOT NULL DEFAULT 'ready',
    error text CHARACTER SET utf8mb4,
    KEY queue (at, state, id)
) ENGINE = InnoDB""",
    "sqlite": "CREATE TABLE triumvir_outbox (id integer PRIMARY KEY, at text NOT NULL, part text NOT NULL)",
}


class CreateTable(Operation):  # type: ignore[misc]
    def describe(self) -> str:
        return "Create the table triumvir_outbox"

    def state_forwards(self, app_label: str, state: Any) -> None:
        """It has no model."""

    def database_forwards(self, app_label: str, schema_editor: Any, from_state: Any, to_state: Any) -> None:
        connection = schema_editor.connection
        if not router.allow_migrate(connection.alias, app_label):
            return
        if connection.vendor not in TABLES:
            raise NotSupportedError(
                f"{connection.alias}: an outbox needs PostgreSQL, MariaDB or MySQL. Let a router's `allow_migrate` "
                f"refuse the app {app_label} here"
            )
        schema_editor.execute(TABLES[connection.vendor], None)

    def database_backwards(self, app_label: str, schema_editor: Any, from_state: Any, to_state: Any) -> None:
        if router.allow_migrate(schema_editor.connection.alias, app_label):
            schema_editor.execute("DROP TABLE triumvir_outbox", None)


class Migration(migrations.Migration):  # type: ignore[misc]
    initial = True
    operations = (CreateTable(),)
