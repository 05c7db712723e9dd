"""The engine for a default database that is left empty."""
