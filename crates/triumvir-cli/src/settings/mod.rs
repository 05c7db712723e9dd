//! The settings of `server` and `participant`, merged from flags, environment, file and defaults.
//!
//! Each process lists its settings in a table of [`Key`]s. The flags, the environment variables and
//! the help are made from this table. Types and defaults come from the process's own `Config`.

mod databases;
mod dump;
mod explain;
mod flags;
mod key;
mod layers;
mod source;
mod unknown_variables;

pub(crate) use databases::{DATABASE_NAME, database_variable};
pub(crate) use dump::is_secret;
pub(crate) use flags::Settings;
pub(crate) use key::{Key, Kind, Process};
pub(crate) use layers::{Effective, Layers};
pub(crate) use triumvir_wire::text::read_text;
pub(crate) use unknown_variables::refuse_unknown_variables;

#[cfg(test)]
pub(crate) mod tests;
