//! The pauses for which receivers have asked. They hold for the journal and for the outboxes of all databases.

use std::collections::HashMap;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::{Instant, timeout};

use crate::queue::ASKED_PAUSE_MAX;
use crate::records::{Broker, Connection, Record, Undelivered};
use crate::shared::Shared;

/// By receiver: the end of its pause, and the answer with which it has asked for that.
#[derive(Debug, Default)]
pub(crate) struct Pauses(Mutex<HashMap<String, (Instant, String)>>);

impl Pauses {
    pub(crate) fn end(&self, to: &str) {
        self.lock().remove(to);
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, (Instant, String)>> {
        self.0.lock()
    }
}

impl<B: Broker> Shared<B> {
    /// Gives a message to its receiver, and waits for the answer. During a pause, that is the answer which has begun it.
    pub(crate) async fn attempt(
        &self,
        connection: &B::Connection,
        message: &Record,
    ) -> Result<(), Undelivered> {
        let (now, time) = (Instant::now(), self.config.call_timeout);
        let pause = self.pauses.lock().get(&message.to).cloned();
        if let Some((until, why)) = pause.filter(|(until, _)| now < *until) {
            return Err(Undelivered::away(why).retry_after(until - now));
        }
        let answer = timeout(time, connection.deliver(message)).await;
        let silent = |_| Err(Undelivered::away(format!("no answer within {time:?}")));
        answer.unwrap_or_else(silent).inspect_err(|failure| {
            if !failure.retry_after.is_zero() {
                let until = Instant::now() + failure.retry_after.min(ASKED_PAUSE_MAX);
                (self.pauses.lock()).insert(message.to.clone(), (until, failure.why.clone()));
            }
        })
    }
}
