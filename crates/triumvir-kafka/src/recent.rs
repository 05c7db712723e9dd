//! Runs librdkafka's blocking calls on threads of their own, and shares their answers.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use triumvir_messages::BrokerError;

/// No question takes longer. An older one has an answer that nobody has waited for.
const ASKING_MAX: Duration = Duration::from_secs(10);

/// Users choose the names, so there is a limit.
const NAMES_MAX: usize = 10_000;

type Answer<T> = Result<T, BrokerError>;
type Asked<T> = (Instant, Shared<BoxFuture<'static, Answer<T>>>);

/// Starts `work` at once. Not in tokio's pool, for which a runtime waits when it ends.
pub(crate) fn blocking<T, E, W>(work: W) -> impl Future<Output = Result<T, E>> + use<T, E, W>
where
    T: Send + 'static,
    E: From<BrokerError> + Send + 'static,
    W: FnOnce() -> Result<T, E> + Send + 'static,
{
    let (sender, result) = oneshot::channel();
    let thread = std::thread::Builder::new().name("kafka".to_owned());
    // Without a thread, the sender is dropped.
    let _ = thread.spawn(move || drop(sender.send(work())));
    let failed = |_| Err(BrokerError::Lost("a thread has failed".to_owned()).into());
    result.map(move |result| result.unwrap_or_else(failed))
}

/// The last answer for each name. All who ask at the same time share one question.
pub(crate) struct Recent<T>(Mutex<HashMap<String, Asked<T>>>);

impl<T> Default for Recent<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T: Clone + Send + Sync + 'static> Recent<T> {
    /// Calls `ask`, unless there is an answer of at most this age that is no error.
    pub(crate) async fn get(
        &self,
        name: &str,
        age_max: Duration,
        ask: impl FnOnce() -> Answer<T> + Send + 'static,
    ) -> Answer<T> {
        let is_usable = |(at, answer): &&Asked<T>| match answer.peek() {
            None => at.elapsed() < ASKING_MAX,
            Some(answer) => answer.is_ok() && at.elapsed() < age_max,
        };
        let answer = {
            let mut all = self.0.lock();
            if all.len() > NAMES_MAX {
                all.clear();
            }
            match all.get(name).filter(is_usable) {
                Some((_, answer)) => answer.clone(),
                None => {
                    let answer = blocking(ask).boxed().shared();
                    all.insert(name.to_owned(), (Instant::now(), answer.clone()));
                    answer
                }
            }
        };
        answer.await
    }

    pub(crate) fn forget(&self, name: &str) {
        self.0.lock().remove(name);
    }
}
