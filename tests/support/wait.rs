//! Waits for conditions outside of a cluster.

use std::fmt::Debug;
use std::time::Duration;

use anyhow::bail;
use tokio::time::{Instant, sleep};

/// The deadline of most waits. It only ends a test that hangs.
const DEADLINE: Duration = Duration::from_secs(180);
const PAUSE: Duration = Duration::from_millis(200);

/// Repeats `probe` until it finds what the test waits for. Otherwise it returns what it saw instead.
pub async fn wait<T, S: Debug>(
    waited_for: &str,
    probe: impl AsyncFn() -> anyhow::Result<Result<T, S>>,
) -> anyhow::Result<T> {
    wait_up_to(DEADLINE, waited_for, probe).await
}

/// The same for what takes minutes on a busy machine.
pub async fn wait_up_to<T, S: Debug>(
    time: Duration,
    waited_for: &str,
    probe: impl AsyncFn() -> anyhow::Result<Result<T, S>>,
) -> anyhow::Result<T> {
    let deadline = Instant::now() + time;
    loop {
        match probe().await? {
            Ok(found) => return Ok(found),
            Err(seen) if Instant::now() > deadline => {
                bail!("waited in vain for {waited_for}; last seen: {seen:?}")
            }
            Err(_) => sleep(PAUSE).await,
        }
    }
}
