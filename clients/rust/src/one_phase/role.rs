//! Asks a branch whether it has written. This crate does not see the work's statements.

use std::sync::atomic::Ordering::Relaxed;

use super::Commits;
use crate::Error;
use crate::branch::Branch;

/// Work that has ended its transaction has no writes left, and must not pass for a reader.
const HAS_GUARD: &str = "SELECT FROM pg_catalog.pg_cursors WHERE starts_with(name, 'triumvir_')";

pub(crate) struct Role {
    pub(crate) is_writer: bool,
    /// Whether it can insert a marker, and know that its commit is clean.
    pub(crate) can_commit: bool,
}

impl Commits {
    /// It fails after any mistake of a reader's work, because the errors of a reader's commit come too late.
    pub(crate) async fn role(&self, branch: &mut Branch) -> Result<Role, Error> {
        let sql = self.sql();
        let (Some(has_only_read), Some(has_standby), Some(may_insert)) =
            (&sql.has_only_read, &sql.has_standby, &sql.may_insert)
        else {
            let can_commit = branch.can_commit();
            if !can_commit && !self.has_met_binary_log.swap(true, Relaxed) {
                tracing::warn!(
                    database = &*self.markers.database,
                    "transactions go through the cluster, because this MariaDB has a binary log"
                );
            }
            return Ok(Role {
                is_writer: true,
                can_commit,
            });
        };
        let may_insert = match self.ready() {
            Some(table) => table.with_name(may_insert).map_err(Error::Work)?,
            // A writer finds out that there is no table, and warns.
            None => "SELECT".to_owned(),
        };
        let query = format!(
            "SELECT concat(EXISTS ({HAS_GUARD}), EXISTS ({has_only_read}), EXISTS ({has_standby}) OR NOT EXISTS ({may_insert}))"
        );
        let answer = branch.query(&query).await?.unwrap_or_default();
        let &[b't', has_only_read, needs_cluster] = answer.as_bytes() else {
            return Err(Error::Leaked(branch.terms.name.to_string()));
        };
        let is_writer = has_only_read != b't';
        if !is_writer {
            branch.check_work().await?;
        }
        Ok(Role {
            is_writer,
            can_commit: needs_cluster == b'f',
        })
    }
}
