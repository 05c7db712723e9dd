//! What the adapter tells operators: why messages are not published, and what to do.

use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;
use triumvir_participant::Finding;
use triumvir_participant::certificate::with_remedy;

use crate::records::{Broker, Connection as _};
use crate::shared::{Link, Shared};

/// An outage that is shorter is no finding.
const OUTAGE_MIN: Duration = Duration::from_secs(3);

/// What to do about a refused login.
pub(crate) const CORRECT_LOGIN: &str = "correct the adapter's login. A `user_file` is read again by itself, and other settings need a restart";

/// Since when the publisher fails, and its last reason. A new connection does not end that: it may fail like the last one.
#[derive(Debug, Default)]
pub(crate) struct Outage(Mutex<Option<(Instant, String)>>);

impl Outage {
    pub(crate) fn note(&self, why: &str) {
        let mut outage = self.lock();
        let since = outage.take().map_or_else(Instant::now, |(since, _)| since);
        *outage = Some((since, why.to_owned()));
    }

    /// The broker has confirmed a message, or an open connection has nothing to do.
    pub(crate) fn end(&self) {
        *self.lock() = None;
    }

    fn cause(&self) -> Option<String> {
        let (since, why) = self.lock().clone()?;
        (since.elapsed() >= OUTAGE_MIN).then_some(why)
    }

    fn lock(&self) -> MutexGuard<'_, Option<(Instant, String)>> {
        self.0.lock()
    }
}

impl<B: Broker> Shared<B> {
    /// Why the broker takes no messages.
    pub(crate) fn outage_cause(&self) -> Option<String> {
        let blocked = match &*self.link.borrow() {
            Link::Up(connection) => connection.blocked(),
            Link::Starting | Link::Down(_) => None,
        };
        blocked.or_else(|| self.outage.cause()).map(with_remedy)
    }

    pub(crate) fn findings(&self) -> Vec<Finding> {
        let down = self.outage_cause();
        let (name, stuck) = (&self.participant, self.refused.first());
        let stuck = stuck.or_else(|| self.inherited.for_operator());
        let stuck = stuck.map(|waits_for| format!("messages wait for {waits_for}"));
        let mut findings = Vec::new();
        if self.usage.is_full() {
            let cause = down.as_deref().or(stuck.as_deref());
            findings.push(outbox_full(self.config.outbox_bytes_max, cause));
        }
        findings.extend(down.as_deref().map(broker_down));
        findings.extend(stuck.map(|cause| messages_stuck(name, &cause)));
        if let Link::Up(connection) = &*self.link.borrow() {
            findings.extend(connection.caution(&self.routes.patterns()).map(|cause| {
                let summary = "the broker can lose messages that it has confirmed";
                Finding::warning(
                    "broker-warning",
                    summary,
                    &cause,
                    "correct that setting of the broker",
                )
            }));
        }
        findings
    }
}

fn broker_down(cause: &str) -> Finding {
    let remedy = match crate::broker::says_login_refused(cause) {
        true => CORRECT_LOGIN,
        false => "repair the broker, or the network to it. The messages then follow by themselves",
    };
    let summary = "the broker takes no messages, so committed ones wait in the outbox";
    Finding::warning("broker-down", summary, cause, remedy)
}

fn outbox_full(bytes_max: u64, cause: Option<&str>) -> Finding {
    Finding::critical(
        "outbox-full",
        &format!(
            "transactions with messages abort, because the outbox has reached its limit of {bytes_max} bytes"
        ),
        cause.unwrap_or("messages are committed faster than the broker confirms them"),
        "make the broker take the messages that wait, or raise the adapter's `outbox_bytes_max`",
    )
}

fn messages_stuck(name: &str, cause: &str) -> Finding {
    Finding::warning(
        "messages-stuck",
        "committed messages cannot be published",
        cause,
        &format!(
            "if a destination refuses them, repair it or make room there, and they follow by themselves. \
             `triumvir outbox list {name} --state all` shows them, and `triumvir outbox drop` gives them up. For a batch in \
             doubt, see `triumvir participant orphans {name}`"
        ),
    )
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_outage_counts_from_its_first_failure() {
        let outage = Outage::default();
        outage.note("closed");
        assert_eq!(outage.cause(), None);
        advance(OUTAGE_MIN).await;
        outage.note("refused");
        assert_eq!(outage.cause().as_deref(), Some("refused"));
        outage.end();
        outage.note("closed");
        assert_eq!(outage.cause(), None);
    }
}
