//! PostgreSQL, MariaDB and MySQL as participants, on real servers.

pub(crate) mod copies;
pub(crate) mod hosted;
mod mariadb;
pub(crate) mod postgres;
