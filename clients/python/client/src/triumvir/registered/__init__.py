"""Databases that are registered with the client. The package holds their connections until the transaction ends."""
