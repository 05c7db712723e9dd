//! The statements for PostgreSQL.
//!
//! The guard makes the server refuse a stray COMMIT. But that error ends the transaction, as a stray ROLLBACK does, and this
//! crate does not see the work's statements. So the session also gets the *fence*: it is read-only, except for the branch.

use anyhow::Context as _;
use triumvir_client::{Branch as Statements, Part};
use triumvir_wire::document::prepared::COMMIT_FOLLOWS;

use super::Terms;
use super::dialect::Dialect;
use crate::driver::{Cause, Session};
use crate::{Error, Isolation};

/// Tells one database in one run of a server from all others. It costs less than the identity, which reads a file.
const PLACE: &str =
    "encode(timestamptz_send(pg_postmaster_start_time()) || namesend(current_database()), 'hex')";
const FENCE: &str = "default_transaction_read_only";
/// Has the session's own value meanwhile. Without one, the session must follow the server's again, which may change.
const OWN: &str = "triumvir.read_only";
/// Has the transaction's id. It keeps that after a ROLLBACK only if the work has committed the branch.
const MARK: &str = "triumvir.branch";
/// No database sees a deadlock that spans two of them. Only a timeout ends it.
const LOCK_TIMEOUT: &str =
    "CASE current_setting('lock_timeout') WHEN '0' THEN set_config('lock_timeout', '5s', true) END";
/// Without this, a long statement keeps its locks after its connection is closed.
const WATCH_CLIENT: &str = "client_connection_check_interval";
/// The guard has taken the snapshot before any lock.
const LATE_LOCK: &str = "SELECT 'at this isolation level, the work would read rows from before its LOCK TABLE. \
    Use Isolation::ReadCommitted'::text FROM pg_locks WHERE pid = pg_backend_pid() AND locktype = 'relation' \
    AND mode IN ('ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock') LIMIT 1";
/// Fails if the server has a synchronous standby. Only a warning shows that the wait for it was cancelled, and the drivers
/// hide warnings. See docs/internals/durability.md.
const NO_STANDBY: &str = "SELECT (CASE current_setting('synchronous_standby_names') WHEN '' THEN '1' \
    ELSE 'with a synchronous standby, a local step in Rust cannot know that its commit is durable: use `step`' END)::int";

#[derive(serde::Deserialize)]
pub(super) struct Postgres {
    place: String,
    is_fenced: bool,
    can_watch_client: bool,
    keeps_snapshot: bool,
}

impl Postgres {
    pub(super) async fn ask(session: &mut dyn Session) -> anyhow::Result<Self> {
        // Behind a pooler, the fence could stay for other clients.
        let is_direct = session.is_direct().await?;
        let query = format!(
            "SELECT json_build_object('place', {PLACE}, \
             'is_fenced', {is_direct}, \
             'can_watch_client', bool_or(name = '{WATCH_CLIENT}' AND setting = '0') AND version() ~ 'linux', \
             'keeps_snapshot', current_setting('default_transaction_isolation') !~ '^read')::text FROM pg_settings"
        );
        let answer = session.query(&query).await?.context("no row")?;
        Ok(serde_json::from_str(&answer)?)
    }

    fn unfence(&self) -> String {
        match self.is_fenced {
            // With NULL, `set_config` resets the setting.
            true => {
                format!("SELECT set_config('{FENCE}', nullif(current_setting('{OWN}'), ''), false)")
            }
            false => String::new(),
        }
    }
}

/// Whether [`NO_STANDBY`] has failed, before the COMMIT.
pub(crate) fn has_met_standby(error: &Error) -> bool {
    format!("{error:#}").contains("with a synchronous standby, a local step")
}

fn close_guard(terms: &Terms) -> String {
    Statements::postgres(&terms.name, terms.txn, "")
        .last
        .remove(0)
}

impl Dialect for Postgres {
    fn begin(&self, terms: &Terms) -> String {
        let level = terms.isolation.map_or("", Isolation::sql);
        // The times differ if the pool has handed out a connection inside a transaction.
        let on = format!(
            "CASE WHEN now() = statement_timestamp() AND {PLACE} = '{}' THEN 'on' \
             ELSE 'another server, or an open transaction' END",
            self.place
        );
        let fence = match self.is_fenced {
            // The chained transaction may write if the first one could.
            true => format!(
                "SELECT set_config('{OWN}', nullif(current_setting('{FENCE}'), set_config('{FENCE}', NULL, false)), false), \
                 set_config('{FENCE}', {on}, false); COMMIT AND CHAIN"
            ),
            false => format!("SELECT set_config('{FENCE}', {on}, true)"),
        };
        let watch = match self.can_watch_client {
            true => format!(", set_config('{WATCH_CLIENT}', '1s', true)"),
            false => String::new(),
        };
        let guard = Statements::postgres(&terms.name, terms.txn, "")
            .first
            .join("; ");
        let mark = format!("set_config('{MARK}', '{}', false)", terms.txn);
        let idle = terms.idle_max.map_or(String::new(), |time| {
            let millis = time.as_millis();
            format!("; SET LOCAL idle_in_transaction_session_timeout = {millis}")
        });
        format!("BEGIN {level}; {fence}; {guard}; SELECT {mark}, {LOCK_TIMEOUT}{watch}{idle}")
    }

    fn prepare(&self, terms: &Terms, is_prompt: bool) -> (String, Part) {
        let piece = is_prompt.then_some(COMMIT_FOLLOWS);
        let last = Statements::postgres(&terms.name, terms.txn, piece.unwrap_or_default()).last;
        let part = Part::Prepared(piece.map(str::to_owned).into_iter().collect());
        (format!("{}; {}", self.unfence(), last.join("; ")), part)
    }

    fn commit(&self, terms: &Terms, last: &str) -> String {
        let (close, unfence) = (close_guard(terms), self.unfence());
        format!("{close}; {last}; {NO_STANDBY}; {unfence}; COMMIT")
    }

    fn commit_reader(&self, terms: &Terms) -> String {
        format!("{}; {}; COMMIT", close_guard(terms), self.unfence())
    }

    fn rollback(&self, _: &Terms) -> String {
        // Without a transaction of its own, the change would be part of one that a driver begins in the same message.
        format!("ROLLBACK; BEGIN; {}; COMMIT", self.unfence())
    }

    fn leak_checks(&self, terms: &Terms) -> Vec<(String, Cause)> {
        // A transaction that has failed refuses CLOSE, whether or not it is the branch.
        let compare = format!(
            "ROLLBACK AND CHAIN; SELECT 1 / (current_setting('{MARK}') <> '{}')::int",
            terms.txn
        );
        vec![
            (close_guard(terms), Cause::State("34000".into())),
            (compare, Cause::State("22012".into())),
        ]
    }

    fn mistake_query(&self, terms: &Terms) -> Option<&'static str> {
        let keeps_snapshot = terms
            .isolation
            .map(|level| level != Isolation::ReadCommitted);
        keeps_snapshot
            .unwrap_or(self.keeps_snapshot)
            .then_some(LATE_LOCK)
    }
}
