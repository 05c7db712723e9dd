//! Looks for prepared work that nobody will end. A reservation that locks nothing is invisible to the other tests.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use triumvir_client::{Mode, draw_txn};

use crate::branch::Step;
use crate::promises::Promise;
use crate::stop::{Kept, Stop};
use crate::trial::{RETRY, Trial};

/// A participant may release in the background, after a restart of its store.
const RELEASE_MAX: Duration = Duration::from_secs(20);

const OPEN_CALLS: &str = "triumvir participant orphans $TRIUMVIR_NAME --output json";

/// The tests that end transactions in each way.
const ENDINGS: [Promise; 5] = [
    Promise::Commit,
    Promise::Refusal,
    Promise::LateWork,
    Promise::CrashVoting,
    Promise::CrashAnywhere,
];

pub(crate) async fn none_is_left(trial: &mut Trial) -> Kept {
    let line = trial.subject.reserved.clone().unwrap_or_default();
    // Earlier runs may have left some.
    let before = trial.read_number(&line).await?;
    let number = trial.number();
    let asked = trial.prepare(&number).await?;
    if trial.read_number(&line).await? == 0 {
        return Err(Stop::broken(
            "`reserved` counts the prepared work",
            "it prints 0",
        ));
    }
    trial.abort(&asked).await?;
    wait_for(trial, &line, before).await?;
    for ending in ENDINGS {
        if ending
            .missing_key(&trial.subject, trial.relay.is_copy())
            .is_none()
        {
            trial.done.clear();
            Box::pin(ending.test(trial)).await?;
            wait_for(trial, &line, before).await?;
        }
    }
    let lacks = Promise::CrashVoting.missing_key(&trial.subject, trial.relay.is_copy());
    if trial.subject.service && lacks.is_none() {
        for is_refused in [false, true] {
            late_prepare(trial, &line, before, is_refused).await?;
        }
    }
    Ok(())
}

/// The adapter keeps a late `prepare` from its service. One whose journal is put back does not, like a former holder.
/// After a refusal, the late request has work that can succeed, as if the stock had been refilled meanwhile.
async fn late_prepare(trial: &mut Trial, line: &str, before: u64, is_refused: bool) -> Kept {
    trial.done.clear();
    trial.save_journal().await?;
    let (txn, number, work) = (draw_txn(), trial.number(), trial.subject.add.clone());
    let asked = if is_refused {
        let asked = trial.send(txn, &trial.subject.refuse, &number, Mode::TwoPhase, None);
        trial.wait_ended(txn, &number).await?;
        trial.note(format!("{number}: the service refused `prepare`"));
        asked
    } else {
        let asked = trial.send(txn, &work, &number, Mode::TwoPhase, Some(Step::CanCommit));
        trial.reach(&asked, Step::CanCommit).await?;
        trial.abort(&asked).await?;
        asked
    };
    let open = format!("calls=$({OPEN_CALLS}) && echo \"$calls\" | grep {txn} | wc -l");
    wait_for(trial, &open, 0).await?;
    // Another abort would release the reservation before it is counted.
    trial.relay.cut_off(txn);
    trial.crash_back().await?;
    trial.start_participant().await?;
    // This waits until the service has started.
    trial.add(&number).await?;
    trial.relay.ask_again(txn, &work.replace("{id}", &number));
    trial.vote(&asked).await?;
    trial.note(format!("{number}: the service got `prepare` after `abort`"));
    let after = trial.read_number(line).await?;
    trial.relay.hold(txn, None);
    match after > before {
        true => Err(Stop::broken(
            "a late `prepare` reserves nothing",
            "it has made a reservation",
        )),
        false => Ok(()),
    }
}

async fn wait_for(trial: &Trial, line: &str, before: u64) -> Kept {
    let until = Instant::now() + RELEASE_MAX;
    loop {
        match trial.read_number(line).await?.saturating_sub(before) {
            0 => return Ok(()),
            _ if Instant::now() < until => sleep(RETRY).await,
            left => {
                let seen = format!("`reserved` prints {left} more than before");
                return Err(Stop::broken("no reservation is left", seen));
            }
        }
    }
}
