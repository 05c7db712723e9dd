//! The turns in which the crate `triumvir` retries work after a lock timeout.
//!
//! No outcome depends on a turn, so each request is sent once, and its error is only logged.

use std::time::Duration;

use tokio::time::timeout;
use triumvir_wire::v1;
use triumvir_wire::v1::branches_client::BranchesClient;

use crate::Client;
use crate::stub::timed;

/// No replica lets a caller wait for longer.
const WAIT_MAX: Duration = Duration::from_secs(20);
/// The time for an answer, beside the wait.
const ANSWER_MAX: Duration = Duration::from_secs(3);

impl Client {
    /// Returns when no earlier turn has one of the `participants`, and after `wait` at the latest.
    #[doc(hidden)]
    pub async fn take_turn(
        &self,
        turn: u128,
        participants: Vec<String>,
        blocked: Option<v1::BlockedAttempt>,
        wait: Duration,
    ) -> Option<v1::TakeTurnResponse> {
        let wait = wait.min(WAIT_MAX);
        let request = v1::TakeTurnRequest {
            turn: turn.to_be_bytes().to_vec().into(),
            participants,
            wait_millis: wait.as_millis().try_into().unwrap_or_default(),
            blocked,
        };
        let mut stub = BranchesClient::new(self.replicas().current().channel.clone());
        let time = wait + ANSWER_MAX;
        let answer = timeout(time, stub.take_turn(timed(request, time))).await;
        tracing::debug!(?answer, "the wait for a turn is over");
        Some(answer.ok()?.ok()?.into_inner())
    }

    /// Lets the next turn begin.
    #[doc(hidden)]
    pub async fn end_turn(&self, turn: u128) {
        let turn = turn.to_be_bytes().to_vec().into();
        let request = timed(v1::EndTurnRequest { turn }, ANSWER_MAX);
        let mut stub = BranchesClient::new(self.replicas().current().channel.clone());
        let answer = timeout(ANSWER_MAX, stub.end_turn(request)).await;
        tracing::debug!(?answer, "a turn has ended");
    }
}
