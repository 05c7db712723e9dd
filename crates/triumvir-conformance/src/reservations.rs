//! Looks for prepared work that nobody will end. A reservation that locks nothing is invisible to the other tests.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::promises::Promise;
use crate::stop::{Kept, Stop};
use crate::trial::{RETRY, Trial};

/// A participant may release in the background, after a restart of its store.
const RELEASE_MAX: Duration = Duration::from_secs(20);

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
    Ok(())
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
