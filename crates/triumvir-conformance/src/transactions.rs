//! Tests of commits, aborts, refusals and locks.

use std::time::Duration;

use tokio::time::timeout;
use triumvir_client::{Mode, draw_txn};

use crate::branch::{Step, Vote};
use crate::stop::{Kept, Stop};
use crate::trial::{Crash, Trial};

/// How many transactions run at the same time.
const TOGETHER: usize = 6;
/// How long a second transaction on the same data may run before the first one ends. Most stores let it
/// wait, or refuse it.
const CONFLICT: Duration = Duration::from_secs(2);

pub(crate) async fn commit(trial: &mut Trial) -> Kept {
    let number = trial.number();
    trial.check(&number, 0).await?;
    trial.add(&number).await?;
    trial.check(&number, 1).await
}

pub(crate) async fn hidden(trial: &mut Trial) -> Kept {
    let number = trial.number();
    let asked = trial.prepare(&number).await?;
    trial.check_hidden(&number).await?;
    trial.commit(asked).await?;
    trial.check(&number, 1).await
}

pub(crate) async fn refusal(trial: &mut Trial) -> Kept {
    let number = trial.number();
    let work = trial.subject.refuse.clone();
    let asked = trial.send(draw_txn(), &work, &number, Mode::TwoPhase, None);
    trial.note(format!("{number}: sent the work `refuse`"));
    if trial.outcome(asked).await?.is_none() {
        let expected = format!("{number}: the participant refuses the work");
        return Err(Stop::broken(expected, "it voted YES"));
    }
    trial.check(&number, 0).await?;
    trial.add(&number).await?;
    trial.check(&number, 1).await
}

pub(crate) async fn abort(trial: &mut Trial) -> Kept {
    let number = trial.number();
    let asked = trial.prepare(&number).await?;
    trial.abort(&asked).await?;
    trial.check(&number, 0).await?;
    trial.add(&number).await?;
    trial.check(&number, 1).await
}

pub(crate) async fn late_work(trial: &mut Trial) -> Kept {
    let number = trial.number();
    let work = trial.subject.add.clone();
    let (txn, hold) = (draw_txn(), Some(Step::CanCommit));
    let asked = trial.send(txn, &work, &number, Mode::TwoPhase, hold);
    trial.reach(&asked, Step::CanCommit).await?;
    // The relay now delivers the abort first, and then the work.
    trial.abort(&asked).await?;
    trial.note(format!("{number}: the work arrived after the abort"));
    // It answers twice: the abort, and the work.
    let answered = trial
        .relay
        .wait(txn, |branch| (branch.answers >= 2).then_some(()));
    let expected = format!("{number}: the participant answers the late work");
    trial.participant.expect(&expected, answered).await?;
    trial.check(&number, 0).await?;
    trial.add(&number).await?;
    trial.check(&number, 1).await
}

pub(crate) async fn repeats(trial: &mut Trial) -> Kept {
    let (committed, aborted) = (trial.number(), trial.number());
    let first = trial.prepare(&committed).await?;
    let second = trial.prepare(&aborted).await?;
    let txns = [first.txn, second.txn];
    trial.commit(first).await?;
    trial.abort(&second).await?;
    for txn in txns {
        let before = trial.relay.wait(txn, |branch| Some(branch.answers)).await;
        trial.relay.repeat(txn);
        let answered = trial
            .relay
            .wait(txn, |branch| (branch.answers > before).then_some(()));
        let expected = "the participant answers repeated commands";
        trial.participant.expect(expected, answered).await?;
    }
    trial.note("sent all commands of both transactions again, the latest first");
    trial.check(&committed, 1).await?;
    trial.check(&aborted, 0).await?;
    for number in [&committed, &aborted] {
        trial.add(number).await?;
    }
    trial.check(&committed, 2).await?;
    trial.check(&aborted, 1).await
}

pub(crate) async fn isolation(trial: &mut Trial) -> Kept {
    for first_commits in [true, false] {
        for second_is_older in [false, true] {
            conflict(trial, first_commits, second_is_older, None).await?;
        }
    }
    Ok(())
}

/// Runs two transactions on the same data. The first one is prepared, and perhaps a crash follows,
/// before the second one begins. In the end the number must be that of the committed transactions.
pub(crate) async fn conflict(
    trial: &mut Trial,
    first_commits: bool,
    second_is_older: bool,
    crash: Option<Crash>,
) -> Kept {
    let number = trial.number();
    // Stores that avoid deadlocks by age let the older one wait, and refuse the younger one.
    let older = draw_txn();
    let first = trial.prepare(&number).await?;
    if let Some(crash) = crash {
        trial.crash(crash).await?;
    }
    trial.note(format!("{number}: a second transaction began to add 1"));
    let work = trial.subject.add.clone();
    let txn = if second_is_older { older } else { draw_txn() };
    let second = trial.send(txn, &work, &number, Mode::TwoPhase, None);
    // Either end is correct.
    let _ = timeout(CONFLICT, trial.vote(&second)).await;
    match first_commits {
        true => trial.commit(first).await?,
        false => trial.abort(&first).await?,
    }
    let second_commits = trial.outcome(second).await?.is_none();
    let ended = match second_commits {
        true => "committed",
        false => "was refused",
    };
    trial.note(format!("{number}: the second transaction {ended}"));
    let committed = u64::from(first_commits) + u64::from(second_commits);
    trial.check(&number, committed).await
}

pub(crate) async fn reads(trial: &mut Trial) -> Kept {
    let number = trial.number();
    trial.add(&number).await?;
    let work = trial.subject.read.clone().unwrap_or_default();
    let hold = Some(Step::Vote);
    let reader = trial.send(draw_txn(), &work, &number, Mode::TwoPhase, hold);
    if let Vote::No(reason) = trial.vote(&reader).await? {
        let expected = format!("{number}: the participant reads it");
        return Err(Stop::broken(expected, format!("it voted NO: {reason}")));
    }
    trial.note(format!(
        "{number}: a transaction has read it, and is undecided"
    ));
    let work = trial.subject.add.clone();
    let writer = trial.send(draw_txn(), &work, &number, Mode::TwoPhase, None);
    let voted = timeout(CONFLICT, trial.vote(&writer)).await;
    if let Ok(voted) = voted
        && voted? == Vote::Yes
    {
        let expected = format!("{number}: a second transaction that adds 1 waits, or is refused");
        return Err(Stop::broken(expected, "the participant voted YES"));
    }
    trial.commit(reader).await?;
    let added = u64::from(trial.outcome(writer).await?.is_none());
    trial.check(&number, 1 + added).await
}

/// Several transactions are prepared at the same time, and perhaps survive a crash. Then they end in
/// another order: one half commits, the other half aborts.
pub(crate) async fn together(trial: &mut Trial, crash: Option<Crash>) -> Kept {
    let mut prepared = Vec::new();
    for _ in 0..TOGETHER {
        let number = trial.number();
        prepared.push(trial.prepare(&number).await?);
    }
    if let Some(crash) = crash {
        // The cluster does not wait long for the votes of a participant that is away, so these are there before.
        for asked in prepared.iter().step_by(2) {
            trial.relay.hold(asked.txn, Some(Step::DoCommit));
            trial.reach(asked, Step::DoCommit).await?;
        }
        trial.crash(crash).await?;
    }
    let mut expected = Vec::new();
    for (at, asked) in prepared.into_iter().enumerate().rev() {
        expected.push((asked.number.clone(), u64::from(at % 2 == 0)));
        match at % 2 {
            0 => trial.commit(asked).await?,
            _ => trial.abort(&asked).await?,
        }
    }
    for (number, value) in &expected {
        trial.check(number, *value).await?;
    }
    let aborted = expected.into_iter().find(|(_, value)| *value == 0);
    if let Some((number, _)) = aborted {
        trial.add(&number).await?;
        trial.check(&number, 1).await?;
    }
    Ok(())
}
