//! Lets a transaction skip the cluster, or catches up on what it has not asked. See docs/internals/one-phase.md.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::timeout;
use triumvir_client::TxnId;

use super::attempt::{Attempt, Effect};
use super::commit::{Done, call_hooks, hooks_of};
use crate::branch::Branch;
use crate::markers::Table;
use crate::one_phase::{Commits, Role, draw_key, unsettled};
use crate::{Error, lock};

const CLOCK_ERROR_MAX: Duration = Duration::from_secs(10);

/// Which id the program may see. The cluster would call the attempt's own id aborted after a commit in one phase.
pub(super) enum Route {
    Undecided,
    /// The program has read the attempt's own id.
    Cluster,
    OnePhase {
        key: TxnId,
        writer: Option<Arc<str>>,
    },
}

/// A commit that skips the cluster.
pub(super) struct OnePhase {
    key: TxnId,
    writer: Option<Writer>,
}

struct Writer {
    /// Its position among the branches.
    place: usize,
    commits: Arc<Commits>,
    table: Arc<Table>,
}

impl Attempt {
    /// The id for the program or a log. Unless it is too late for that, the transaction then goes through the cluster.
    pub(super) fn reveal_id(&self) -> TxnId {
        let mut route = lock(&self.route);
        if let Route::OnePhase { key, .. } = *route {
            return key;
        }
        *route = Route::Cluster;
        self.id
    }

    /// The error for a commit that has begun, and of which nothing more is known.
    pub(super) fn unknown(&self, why: &str) -> Error {
        let txn = self.reveal_id();
        match &*lock(&self.route) {
            Route::OnePhase {
                writer: Some(name), ..
            } => unsettled(name, txn, why),
            _ => Error::unknown(txn, why),
        }
    }

    /// A branch inside a test's transaction has none.
    fn commits(&self, branch: &Branch) -> Option<Arc<Commits>> {
        lock(&self.used).commits.get(&branch.terms.name).cloned()
    }
}

impl Done {
    /// Returns `None` once the transaction may be prepared.
    pub(super) async fn route(&mut self) -> Result<Option<OnePhase>, Error> {
        let chosen = self.choose().await?;
        if chosen.is_none() {
            self.catch_up().await?;
        }
        Ok(chosen)
    }

    async fn choose(&mut self) -> Result<Option<OnePhase>, Error> {
        let attempt = self.attempt.clone();

        if !self.effects.iter().all(Effect::is_local)
            || matches!(*lock(&attempt.route), Route::Cluster)
        {
            return Ok(None);
        }
        let all: Option<Vec<_>> = self.branches.iter().map(|it| attempt.commits(it)).collect();
        let Some(all) = all else { return Ok(None) };
        let mut asked = Vec::new();
        for (commits, branch) in all.iter().zip(&mut self.branches) {
            asked.push(ask_role(commits, branch, attempt.cluster.patience));
        }
        // No question is dropped half way, because the check for a leak needs its connection.
        let roles = join_all(asked).await;
        let roles = roles.into_iter().collect::<Result<Vec<_>, _>>()?;
        // Only the commit of a write confirms a duplicate.
        let is_writer = |place: &usize| roles[*place].is_writer || self.confirms_duplicate;
        let writer = match Vec::from_iter((0..roles.len()).filter(is_writer))[..] {
            [] => None,
            [place] if roles[place].can_commit => match all[place].table() {
                Some(table) => Some(Writer {
                    place,
                    commits: all[place].clone(),
                    table,
                }),
                None => return Ok(None),
            },
            _ => return Ok(None),
        };
        let name = |writer: &Writer| self.branches[writer.place].terms.name.clone();
        let name = writer.as_ref().map(name);
        let key = draw_key(name.as_deref().unwrap_or_default());
        let mut route = lock(&attempt.route);
        // A `Tx` can outlive its work.
        if matches!(*route, Route::Cluster) {
            return Ok(None);
        }
        *route = Route::OnePhase { key, writer: name };
        Ok(Some(OnePhase { key, writer }))
    }

    async fn catch_up(&mut self) -> Result<(), Error> {
        let (attempt, mut checks) = (self.attempt.clone(), Vec::new());
        let cluster = &*attempt.cluster;
        for branch in &mut self.branches {
            if let Some(commits) = attempt.commits(branch) {
                checks.push(async move { commits.pool().identify(cluster, branch).await });
            }
        }
        join_all(checks)
            .await
            .into_iter()
            .collect::<Result<(), _>>()?;
        let now = Duration::from_millis(cluster.new_id().await?.millis());
        let own = Duration::from_millis(attempt.id.millis()) + attempt.began.elapsed();
        match own.abs_diff(now) {
            error if error > CLOCK_ERROR_MAX => Err(Error::Conflict(format!(
                "the clock of the transaction's id is {error:.0?} from the cluster's"
            ))),
            _ => Ok(()),
        }
    }

    pub(super) async fn commit_in_one_phase(mut self, chosen: OnePhase) -> Result<(), Error> {
        let (cluster, key) = (&self.attempt.cluster, chosen.key);
        if let Some(writer) = chosen.writer {
            let branch = self.branches.remove(writer.place);
            let committed = writer
                .commits
                .commit(&writer.table, branch, key, cluster.patience);
            if let Err(error) = committed.await {
                join_all(self.branches.into_iter().map(Branch::roll_back)).await;
                return Err(error);
            }
        }
        // The readers have kept their locks until now.
        join_all(self.branches.into_iter().map(Branch::commit_reader)).await;
        call_hooks(hooks_of(self.effects)).await;
        Ok(())
    }
}

async fn ask_role(commits: &Commits, branch: &mut Branch, time: Duration) -> Result<Role, Error> {
    let answer = timeout(time, commits.role(branch)).await;
    answer.map_err(|_| Error::silent(&branch.terms.name))?
}
