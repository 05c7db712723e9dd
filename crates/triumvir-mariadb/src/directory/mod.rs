//! Notices that the database has gone back while the data directory has not. A journal in the database needs none of this.

pub(crate) mod restored;
