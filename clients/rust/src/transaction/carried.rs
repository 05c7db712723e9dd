//! Carries the votes of the databases, and commits there. See docs/internals/carried-votes.md.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use triumvir_client::{Applied, CommitError, Part};
use triumvir_wire::v1::{CarriedStatements, CarriedVotes};

use super::attempt::{Attempt, Effect};
use super::commit::{Done, Prepared, call_hooks, note_failure, prepare_in_time};
use crate::Error;
use crate::branch::{Branch, Script, Voted};

const VOTERS_MAX: usize = 3;

const NO_LOCK: &str =
    "the connection has not found the adapter's lock, or the server's settings have changed";

/// For so long, the connections wait for the record. After that, the adapters commit.
const RECORD_MAX: Duration = Duration::from_secs(1);

/// How long a transaction that is known to be committed waits until the adapters have applied the rest.
const APPLY_MAX: Duration = Duration::from_secs(2);

impl Done {
    /// The statements for each branch. The error says why the votes cannot be carried, and is empty if no word is needed.
    pub(super) fn offers(&self) -> Result<Vec<Arc<CarriedStatements>>, String> {
        let (attempt, mut offers) = (&self.attempt, Vec::new());
        if self.branches.is_empty() || self.branches.iter().any(Branch::is_nested) {
            return Err(String::new());
        }
        if !self.effects.iter().all(Effect::is_local) {
            return Err("the transaction has a part, or starts or signals a saga".to_owned());
        }
        if self.branches.len() > VOTERS_MAX {
            return Err(format!(
                "the transaction has more than {VOTERS_MAX} databases"
            ));
        }
        if !attempt.is_prompt.load(Ordering::Relaxed) {
            return Err("an earlier attempt was too slow".to_owned());
        }
        for branch in &self.branches {
            let offer = attempt.cluster.offers.get(&branch.terms.name);
            offers.push(offer.map_err(|why| match why.is_empty() {
                true => why,
                false => format!("{}: {why}", branch.terms.name),
            })?);
        }
        Ok(offers)
    }

    pub(super) async fn carry(self, offers: &[Arc<CarriedStatements>]) -> Result<(), Error> {
        let (attempt, mut prepared) = (&*self.attempt, Prepared::default());
        for effect in self.effects {
            prepared
                .add(attempt, effect)
                .await
                .map_err(Error::of_call)?;
        }
        let hooks = std::mem::take(&mut prepared.hooks);
        let voted = match prepared.vote(attempt, self.branches, offers).await {
            Ok(voted) => voted,
            Err(error) => {
                prepared.abort(attempt).await;
                return Err(error);
            }
        };
        let (count, committed) = (voted.len(), prepared.commit_here(attempt, voted).await);
        if committed == 0 {
            prepared.commit(attempt).await?;
        } else if committed < count {
            prepared.commit_rest(attempt).await?;
        }
        call_hooks(hooks).await;
        Ok(())
    }
}

impl Prepared {
    /// Prepares the branches, and completes the request.
    async fn vote(
        &mut self,
        attempt: &Attempt,
        branches: Vec<Branch>,
        offers: &[Arc<CarriedStatements>],
    ) -> Result<Vec<Voted>, Error> {
        let carried = CarriedVotes::new(offers.iter().map(|offer| &**offer), false);
        let mut votes = Vec::new();
        for (branch, offer) in branches.into_iter().zip(offers) {
            let (name, script) = (
                branch.terms.name.to_string(),
                Script::new(offer, attempt.id, &carried.voters),
            );
            votes.push(prepare_in_time(attempt, name, branch.vote(script)));
        }
        let (mut all, mut ended) = (Vec::new(), Ok(()));
        for (name, voted) in join_all(votes).await {
            if voted.as_ref().is_ok_and(|it| !it.is_proved) {
                attempt.cluster.offers.spoil(&name, NO_LOCK);
                self.not_carried = format!("{name}: {NO_LOCK}");
            }
            all.extend(voted.map_err(|error| note_failure(&mut ended, error)).ok());
            self.parts.push((name, Part::Prepared(Vec::new())));
        }
        self.carried = Some(CarriedVotes {
            proved: self.not_carried.is_empty(),
            ..carried
        });
        ended.map(|()| all)
    }

    /// The transaction is committed, whether or not the cluster answers.
    async fn commit_rest(self, attempt: &Attempt) -> Result<(), Error> {
        let client = attempt.cluster.client.with_timeout(APPLY_MAX);
        match client
            .commit_patiently(self.request(&client), (attempt.id, attempt.first), &[])
            .await
        {
            Err(error @ CommitError::EndedOtherwise { .. }) => Err(Error::of_commit(error)),
            _ => Ok(()),
        }
    }

    /// Returns how many branches this process has committed. It leaves the others to their adapters.
    async fn commit_here(&mut self, attempt: &Attempt, voted: Vec<Voted>) -> usize {
        if !self.carried.as_ref().is_some_and(|votes| votes.proved) {
            return 0;
        }
        let client = attempt
            .cluster
            .client
            .with_timeout(RECORD_MAX.min(attempt.cluster.patience));
        let recorded = client
            .record_votes(self.request(&client), (attempt.id, attempt.first))
            .await;
        self.is_in_doubt = recorded != Applied::NotApplied;
        if recorded != Applied::Applied {
            return 0;
        }
        let committed = join_all(voted.into_iter().map(Voted::commit)).await;
        committed.into_iter().filter(|is_done| *is_done).count()
    }
}
