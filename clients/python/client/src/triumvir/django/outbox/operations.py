"""An optional change of the outbox's table, for a migration of the project's own."""

from typing import Any

from django.db import NotSupportedError, router
from django.db.migrations.operations.base import Operation

from .apps import OutboxConfig

__all__ = ["ExtendTable"]

STATEMENTS = {
    "postgresql": [
        """ALTER TABLE triumvir_outbox
    ADD COLUMN IF NOT EXISTS not_before timestamptz,
    ADD COLUMN IF NOT EXISTS sent_at timestamptz,
    DROP CONSTRAINT IF EXISTS triumvir_outbox_state_check,
    ADD CONSTRAINT triumvir_outbox_state_check CHECK (state IN ('ready', 'bad', 'waiting', 'later', 'sent'))""",
        "CREATE INDEX IF NOT EXISTS triumvir_outbox_later ON triumvir_outbox (at, not_before) WHERE state = 'later'",
        "CREATE INDEX IF NOT EXISTS triumvir_outbox_sent ON triumvir_outbox (sent_at) WHERE state = 'sent'",
    ],
    "mysql": [
        """ALTER TABLE triumvir_outbox
    ADD COLUMN not_before timestamp(6) NULL DEFAULT NULL,
    ADD COLUMN sent_at datetime(6) NULL,
    MODIFY state enum('ready', 'bad', 'waiting', 'later', 'sent') NOT NULL DEFAULT 'ready',
    ADD KEY later (at, state, not_before),
    ADD KEY sent (sent_at)"""
    ],
    "sqlite": ["ALTER TABLE triumvir_outbox ADD COLUMN not_before text"],
}


class ExtendTable(Operation):  # type: ignore[misc]
    """Runs what `triumvir outbox migration` prints, which `not_before` needs. SQLite gets only that column.

    Its migration must depend on `("triumvir_outbox", "0001_initial")`. Routers see it under the label of that app.
    """

    def describe(self) -> str:
        return "Extend the table triumvir_outbox"

    def state_forwards(self, app_label: str, state: Any) -> None:
        """The table has no model."""

    def database_forwards(self, app_label: str, schema_editor: Any, from_state: Any, to_state: Any) -> None:
        connection = schema_editor.connection
        if not router.allow_migrate(connection.alias, OutboxConfig.label):
            return
        if connection.vendor not in STATEMENTS:
            raise NotSupportedError(f"{connection.alias}: an outbox needs PostgreSQL, MariaDB or MySQL")
        # Only the statements for PostgreSQL can run twice.
        if schema_editor.collect_sql or connection.vendor == "postgresql" or not is_extended(connection):
            for statement in STATEMENTS[connection.vendor]:
                schema_editor.execute(statement, None)

    def database_backwards(self, app_label: str, schema_editor: Any, from_state: Any, to_state: Any) -> None:
        """The columns stay: earlier code works with them, and the rows that wait would lose their times."""


def is_extended(connection: Any) -> bool:
    with connection.cursor() as cursor:
        cursor.execute("SELECT * FROM triumvir_outbox LIMIT 0")
        return any(column[0] == "not_before" for column in cursor.description)
