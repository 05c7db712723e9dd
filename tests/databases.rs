//! PostgreSQL, MariaDB and MySQL as participants, on real servers.

mod applications;
pub(crate) mod copies;
mod costs;
mod dumps;
mod half_alive;
pub(crate) mod hosted;
mod mariadb;
mod outside;
pub(crate) mod postgres;
