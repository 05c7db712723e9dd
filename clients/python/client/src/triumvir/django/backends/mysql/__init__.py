"""The engine for MariaDB and MySQL."""
