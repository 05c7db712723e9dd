//! Votes on what an application has prepared, or on the SQL of a commit request.

pub(crate) mod application;
pub(crate) mod guard;
pub(crate) mod looks;
pub(crate) mod params;
pub(crate) mod results;
pub(crate) mod runners;
pub(crate) mod statements;
