//! Remembers whose tokens are refused, so that a renewal that has stopped becomes a finding.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;
use triumvir_transport::RefusedBearer;

/// Refusals count when they have gone on for so long. A token that is renewed a moment too late is no trouble.
const LASTING: Duration = Duration::from_secs(5);
/// They are forgotten after this time without another. Success does not end them, because other instances may have good tokens.
const QUIET: Duration = Duration::from_secs(60);
const BEARERS_MAX: usize = 20;

/// By name: the last refusal, and the times of the first and the last.
#[derive(Default)]
pub(crate) struct Lately(Mutex<Refused>);

type Refused = BTreeMap<String, (RefusedBearer, Instant, Instant)>;

impl Lately {
    pub(crate) fn note(&self, bearer: RefusedBearer) {
        let (mut all, now) = (self.recent(), Instant::now());
        let first = all.remove(&bearer.name).map_or(now, |(_, first, _)| first);
        let alike = all
            .values()
            .filter(|(other, ..)| other.is_client == bearer.is_client);
        if alike.count() < BEARERS_MAX {
            all.insert(bearer.name.clone(), (bearer, first, now));
        }
    }

    pub(crate) fn list(&self) -> Vec<RefusedBearer> {
        let all = self.recent();
        let lasting = all
            .values()
            .filter(|(_, first, last)| *last - *first >= LASTING);
        lasting.map(|(bearer, ..)| bearer.clone()).collect()
    }

    fn recent(&self) -> MutexGuard<'_, Refused> {
        let mut all = self.0.lock();
        all.retain(|_, (_, _, last)| last.elapsed() < QUIET);
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_refusals_that_go_on_are_listed_and_strangers_displace_no_application() {
        let lately = Lately::default();
        let refuse = |name: &str, is_client| {
            let (name, why) = (name.to_owned(), String::new());
            lately.note(RefusedBearer {
                name,
                is_client,
                why,
            });
        };
        (0..2 * BEARERS_MAX).for_each(|stranger| refuse(&stranger.to_string(), false));
        refuse("web", true);
        tokio::time::advance(LASTING).await;
        assert!(lately.list().is_empty());
        refuse("web", true);
        assert_eq!(lately.list()[0].name, "web");
        tokio::time::advance(QUIET).await;
        assert!(lately.list().is_empty());
    }
}
