//! The rounds in which an adapter looks for orphans.

use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::timeout;

/// The rounds in which an adapter looks for orphans. An operator does not wait for the next one.
#[derive(Debug, Default)]
pub struct Rounds {
    asked: Notify,
    /// Odd while a round runs.
    steps: watch::Sender<u64>,
}

impl Rounds {
    /// Returns when the next round must begin: after `pause`, or as soon as an operator asks.
    pub async fn next(&self, pause: Duration) {
        // A timeout is no error here.
        let _ = timeout(pause, self.asked.notified()).await;
    }

    /// Lets the next round begin at once.
    pub(crate) fn hurry(&self) {
        self.asked.notify_one();
    }

    /// Runs one round.
    pub async fn run(&self, round: impl Future<Output = ()>) {
        self.steps.send_modify(|steps| *steps += 1);
        round.await;
        self.steps.send_modify(|steps| *steps += 1);
    }

    /// Returns when a round has ended that has begun after this call.
    pub async fn ask(&self) {
        let mut steps = self.steps.subscribe();
        let end = (*steps.borrow() + 3) & !1;
        self.asked.notify_one();
        // The sender is as old as this value.
        let _ = steps.wait_for(|steps| *steps >= end).await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[tokio::test]
    async fn an_operator_waits_for_a_round_that_begins_after_the_question() {
        let rounds = Arc::new(Rounds::default());
        let (go_on, wait) = tokio::sync::oneshot::channel();
        let running = {
            let rounds = rounds.clone();
            tokio::spawn(async move { rounds.run(async { drop(wait.await) }).await })
        };
        tokio::task::yield_now().await;
        let asked = {
            let rounds = rounds.clone();
            tokio::spawn(async move { rounds.ask().await })
        };
        tokio::task::yield_now().await;
        go_on.send(()).unwrap();
        running.await.unwrap();
        tokio::task::yield_now().await;
        assert!(!asked.is_finished());
        // The question does not wait for the pause.
        rounds.next(Duration::from_secs(3600)).await;
        rounds.run(async {}).await;
        asked.await.unwrap();
    }
}
