//! Keeps attempts that have blocked each other from doing so again. A *work* is a function or a saga's step, by its name.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use tokio::time::Instant;
use triumvir_client::Client;
use triumvir_wire::v1::BlockedAttempt;

use super::Cluster;
use crate::lock;

const REPORTS_MAX: usize = 100;
const REPORT_AGE_MAX: Duration = Duration::from_secs(60);

/// The works whose attempts take turns without being the retry of a call.
#[derive(Debug, Default)]
pub(super) struct Contested {
    jammed_until: HashMap<String, Instant>,
    /// The blocked attempts of steps, oldest first. The cluster retries those, so any later attempt at the step reports one.
    reports: VecDeque<(String, BlockedAttempt, Instant)>,
}

/// A place in the cluster's queue. It ends when it is dropped.
pub(crate) struct Turn {
    client: Client,
    id: u128,
    pub(crate) is_granted: bool,
}

impl Cluster {
    pub(crate) fn is_jammed(&self, work: &str) -> bool {
        let until = lock(&self.contested).jammed_until.get(work).copied();
        until.is_some_and(|until| Instant::now() < until)
    }

    pub(crate) fn leave_report(&self, work: String, blocked: BlockedAttempt) {
        let reports = &mut lock(&self.contested).reports;
        if reports.len() < REPORTS_MAX {
            reports.push_back((work, blocked, Instant::now()));
        }
    }

    pub(crate) fn take_report(&self, work: &str) -> Option<BlockedAttempt> {
        let reports = &mut lock(&self.contested).reports;
        reports.retain(|(.., at)| at.elapsed() < REPORT_AGE_MAX);
        let place = reports.iter().position(|(own, ..)| own == work)?;
        reports.remove(place).map(|(_, blocked, _)| blocked)
    }

    /// Waits for the earlier turns, but not beyond `until`. A single database finds its deadlocks itself, and needs none.
    pub(crate) async fn take_turn(
        &self,
        work: &str,
        mut blocked: Option<BlockedAttempt>,
        until: Instant,
    ) -> Option<Turn> {
        let databases = Some(self.databases()).filter(|all| all.len() > 1)?;
        let mut turn = Turn {
            client: self.client.clone(),
            id: rand::random(),
            is_granted: false,
        };
        loop {
            let wait = until.saturating_duration_since(Instant::now());
            let answer = self
                .client
                .take_turn(turn.id, databases.clone(), blocked.take(), wait)
                .await?;
            let end = Instant::now() + Duration::from_millis(answer.jammed_millis);
            lock(&self.contested)
                .jammed_until
                .insert(work.to_owned(), end);
            if !answer.queued || until <= Instant::now() {
                turn.is_granted = answer.granted;
                return Some(turn);
            }
        }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let (client, id) = (self.client.clone(), self.id);
            runtime.spawn(async move { client.end_turn(id).await });
        }
    }
}
