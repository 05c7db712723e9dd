//! The cluster's clock, and the horizon up to which outcomes are forgotten.

pub(crate) mod clock;
pub(crate) mod cron;
pub(crate) mod horizon;
