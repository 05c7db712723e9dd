//! Chooses among the servers that a URL names.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt as _};
use tokio::time::{Instant, timeout_at};

/// Makes all attempts at once, and returns the first in their order that succeeds. After one has succeeded, earlier
/// ones get only `patience`: a server that hangs must not keep the adapter from a new primary.
///
/// # Errors
///
/// Those of all attempts, in their order.
pub async fn first_in_order<T, E>(
    attempts: Vec<impl Future<Output = Result<T, E>>>,
    patience: Duration,
) -> Result<T, Vec<E>> {
    let mut running = FuturesUnordered::new();
    for (place, attempt) in attempts.into_iter().enumerate() {
        running.push(async move { (place, attempt.await) });
    }
    let mut failed = BTreeMap::new();
    let (mut best, mut chosen) = loop {
        match running.next().await {
            Some((place, Ok(found))) => break (place, found),
            Some((place, Err(error))) => drop(failed.insert(place, error)),
            None => return Err(failed.into_values().collect()),
        }
    };
    let until = Instant::now() + patience;
    while failed.range(..best).count() < best {
        match timeout_at(until, running.next()).await {
            Ok(Some((place, Ok(found)))) if place < best => (best, chosen) = (place, found),
            Ok(Some((_, Ok(_)))) => {}
            Ok(Some((place, Err(error)))) => drop(failed.insert(place, error)),
            Ok(None) | Err(_) => break,
        }
    }
    Ok(chosen)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each attempt ends after so many turns, or never.
    async fn choose(
        attempts: &[(Option<u8>, Result<u8, u8>)],
        patience: u64,
    ) -> Result<u8, Vec<u8>> {
        let attempt = async |(turns, result): (Option<u8>, Result<u8, u8>)| {
            let Some(turns) = turns else {
                return std::future::pending().await;
            };
            for _ in 0..turns {
                tokio::task::yield_now().await;
            }
            result
        };
        let attempts = attempts.iter().copied().map(attempt).collect();
        first_in_order(attempts, Duration::from_secs(patience)).await
    }

    #[tokio::test]
    async fn the_order_counts_unless_a_server_hangs() {
        let slow_first = [
            (Some(5), Err(0)),
            (Some(9), Ok(1)),
            (Some(0), Ok(2)),
            (None, Ok(3)),
        ];
        assert_eq!(choose(&slow_first, 3600).await, Ok(1));
        assert_eq!(choose(&[(None, Ok(0)), (Some(0), Ok(1))], 0).await, Ok(1));
        let none = [(Some(5), Err(0)), (Some(0), Err(1))];
        assert_eq!(choose(&none, 0).await, Err(vec![0, 1]));
    }
}
