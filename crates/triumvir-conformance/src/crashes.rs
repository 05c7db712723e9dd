//! Tests that kill the participant's process.

use std::time::Duration;

use tokio::time::sleep;
use triumvir_client::{Mode, draw_txn};

use crate::branch::Step;
use crate::stop::Kept;
use crate::transactions::conflict;
use crate::trial::{Crash, Trial};

/// How long after the delivery of a command the process is killed.
const DELAYS_MILLIS: [u64; 3] = [0, 3, 15];

/// After a crash, a second transaction finds the data locked as before.
pub(crate) async fn locks(trial: &mut Trial) -> Kept {
    conflict(trial, true, false, Some(Crash::Process)).await?;
    conflict(trial, false, false, Some(Crash::Process)).await
}

/// Brings one transaction to each step, delivers the commands that were withheld, and kills the
/// process immediately after that.
pub(crate) async fn anywhere(trial: &mut Trial) -> Kept {
    let work = trial.subject.add.clone();
    for delay in DELAYS_MILLIS {
        let mut stopped = Vec::new();
        for step in Step::ALL {
            let number = trial.number();
            let asked = trial.send(draw_txn(), &work, &number, Mode::ThreePhase, Some(step));
            trial.reach(&asked, step).await?;
            trial.note(format!("{number}: the transaction came to {step:?}"));
            stopped.push((step, asked));
        }
        for (step, asked) in &stopped {
            let next = match step {
                Step::CanCommit => Step::Vote,
                Step::PreCommit => Step::Ack,
                Step::DoCommit => Step::End,
                Step::Vote | Step::Ack | Step::End => continue,
            };
            trial.relay.hold(asked.txn, Some(next));
        }
        sleep(Duration::from_millis(delay)).await;
        trial.crash(Crash::Process).await?;
        let mut ended = Vec::new();
        for (_, asked) in stopped {
            let number = asked.number.clone();
            let commits = trial.outcome(asked).await?.is_none();
            ended.push((number, u64::from(commits)));
        }
        trial.note("all transactions ended");
        for (number, value) in ended {
            trial.check(&number, value).await?;
        }
    }
    Ok(())
}

/// The process crashes after its store has prepared the work, and before its journal has the vote.
pub(crate) async fn voting(trial: &mut Trial) -> Kept {
    trial.save_journal().await?;
    let (redone, undone) = (trial.number(), trial.number());
    let first = trial.prepare(&redone).await?;
    let second = trial.prepare(&undone).await?;
    trial.crash_back().await?;
    for asked in [&first, &second] {
        trial.relay.hold(asked.txn, Some(Step::CanCommit));
    }
    trial.start_participant().await?;
    // It may vote NO until it reaches its store, such as a service that starts with it.
    let other = trial.number();
    trial.add(&other).await?;
    // The first one gets its work again, the second one only the abort.
    trial.commit(first).await?;
    trial.abort(&second).await?;
    trial.check(&redone, 1).await?;
    trial.check(&undone, 0).await?;
    trial.add(&undone).await?;
    trial.check(&undone, 1).await
}

/// The process crashes after its store has committed, and before its journal has the commit. With receipts, the journal
/// is never behind the store, so the process only crashes before the cluster has heard of the commit.
pub(crate) async fn committed(trial: &mut Trial) -> Kept {
    let number = trial.number();
    let asked = trial.prepare(&number).await?;
    trial.relay.hold(asked.txn, Some(Step::DoCommit));
    trial.reach(&asked, Step::DoCommit).await?;
    trial.save_journal().await?;
    trial.relay.hold(asked.txn, Some(Step::End));
    trial.reach(&asked, Step::End).await?;
    trial.note(format!("{number}: the participant committed"));
    trial.check(&number, 1).await?;
    match trial.subject.has_receipts(&trial.relay.kind()) {
        true => trial.kill().await?,
        false => trial.crash_back().await?,
    }
    trial.start_participant().await?;
    trial.commit(asked).await?;
    // A duplicate would arrive before the messages of a later transaction.
    let later = trial.number();
    trial.add(&later).await?;
    trial.check(&later, 1).await?;
    trial.check(&number, 1).await
}

/// The process crashes after its store has undone the work, and before its journal has the abort.
pub(crate) async fn aborted(trial: &mut Trial) -> Kept {
    let number = trial.number();
    let asked = trial.prepare(&number).await?;
    trial.save_journal().await?;
    trial.abort(&asked).await?;
    trial.crash_back().await?;
    trial.relay.follow(asked.txn, None);
    trial.start_participant().await?;
    trial.abort(&asked).await?;
    trial.check(&number, 0).await?;
    trial.add(&number).await?;
    trial.check(&number, 1).await
}
