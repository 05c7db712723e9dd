//! Holds: a moment without commits, in which snapshots of several participants show the same transactions.

mod accounts;
mod archive;
mod databases;
mod http;
mod rules;
