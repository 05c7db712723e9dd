//! Message brokers as participants, on real servers. The other participants are key-value stores.

mod example;
mod limits;
mod nats;
mod rabbitmq;
mod shipping;
mod shop;

use std::time::Duration;

use tokio::time::{Instant, interval};
use triumvir_client::{AbortCause, CommitError};

/// NATS recognises a repeated message for this time, unless a stream has another duplicate window.
const DUPLICATE_WINDOW: Duration = Duration::from_secs(120);
/// A short duplicate window. It is longer than the adapter's pauses between two attempts to connect.
const SHORT_WINDOW: Duration = Duration::from_secs(5);

/// Places an order every second until the broker has been away for longer than `time`. `order` gets the data of the
/// order's message.
async fn order_for(
    time: Duration,
    mut order: impl AsyncFnMut(String) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let began = Instant::now();
    let mut every_second = interval(Duration::from_secs(1));
    while began.elapsed() <= time {
        every_second.tick().await;
        order(format!("{:?}", began.elapsed())).await?;
    }
    Ok(())
}

/// The reason with which a participant has refused a transaction.
fn refused<T: std::fmt::Debug>(ended: Result<T, CommitError>) -> anyhow::Result<String> {
    match ended {
        Err(CommitError::Aborted {
            cause: cause @ AbortCause::No { .. },
            ..
        }) => Ok(cause.to_string()),
        other => anyhow::bail!("{other:?}"),
    }
}
