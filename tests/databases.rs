//! PostgreSQL, MariaDB and MySQL as participants, on real servers.

mod applications;
mod carried;
mod check;
pub(crate) mod copies;
mod costs;
mod dumps;
mod gone_back;
mod half_alive;
pub(crate) mod hosted;
pub(crate) mod mariadb;
mod outside;
pub(crate) mod postgres;
