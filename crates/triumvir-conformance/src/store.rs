//! Tests that crash the store, or change it behind the participant's back.

use std::time::Duration;

use anyhow::Context as _;
use tokio::time::sleep;
use triumvir_client::draw_txn;

use crate::branch::Step;
use crate::stop::{Kept, Stop};
use crate::trial::Trial;

/// How many commits are on their way when the store crashes.
const COMMITS: usize = 8;
/// The pause between these commits.
const PAUSE: Duration = Duration::from_millis(10);

/// The store crashes while one commit after the other arrives.
pub(crate) async fn committing(trial: &mut Trial) -> Kept {
    let mut prepared = Vec::new();
    for _ in 0..COMMITS {
        let number = trial.number();
        let asked = trial.prepare(&number).await?;
        trial.relay.hold(asked.txn, Some(Step::DoCommit));
        trial.reach(&asked, Step::DoCommit).await?;
        prepared.push(asked);
    }
    trial.note("killed the store during the commits, and started it again");
    let crash = trial.subject.crash_store.clone().unwrap_or_default();
    let commits = async {
        for asked in &prepared {
            trial.relay.hold(asked.txn, None);
            sleep(PAUSE).await;
        }
    };
    let (crashed, ()) = tokio::join!(trial.participant.run(&crash), commits);
    crashed?;
    let numbers: Vec<_> = prepared.iter().map(|asked| asked.number.clone()).collect();
    for asked in prepared {
        trial.commit(asked).await?;
    }
    for number in numbers {
        trial.check(&number, 1).await?;
    }
    Ok(())
}

/// A person undoes prepared work between the vote and the commit.
pub(crate) async fn by_hand(trial: &mut Trial) -> Kept {
    let number = trial.number();
    let asked = trial.prepare(&number).await?;
    let txn = asked.txn;
    let line = trial.subject.undo_by_hand.clone().unwrap_or_default();
    let line = line.replace("{txn}", &txn.to_string());
    trial.participant.run(&line).await?;
    trial.note(format!("{number}: rolled back the prepared work by hand"));
    trial.note(format!("{number}: the cluster committed the transaction"));
    trial.relay.hold(txn, None);
    trial.wait_ended(txn, &number).await?;
    let report = trial.client.outcome(txn).await;
    if report
        .context("asking for the outcome")?
        .ended_otherwise
        .is_empty()
    {
        let expected = format!("{number}: the participant reports that its branch ended otherwise");
        return Err(Stop::broken(expected, "it confirmed the commit"));
    }
    Ok(())
}

/// An application prepares work and never asks for the commit.
pub(crate) async fn abandoned(trial: &mut Trial) -> Kept {
    let number = trial.number();
    let line = trial.subject.abandon.clone().unwrap_or_default();
    let line = line.replace("{txn}", &draw_txn().to_string());
    trial
        .participant
        .run(&line.replace("{id}", &number))
        .await?;
    trial.note(format!("{number}: prepared work without a commit request"));
    trial.add(&number).await?;
    trial.check(&number, 1).await
}
