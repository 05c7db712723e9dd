"""The database backends for the setting `ENGINE`."""
