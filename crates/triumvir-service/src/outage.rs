//! Whether the service can be reached. While it cannot, the cluster refuses its transactions, so that they lock nothing.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

use crate::client::Client;

const CHECK_EVERY: Duration = Duration::from_millis(250);

#[derive(Debug, Default)]
pub(crate) struct Outage(Mutex<State>);

#[derive(Debug, Default)]
enum State {
    #[default]
    None,
    Suspected,
    Confirmed(String),
}

impl Outage {
    /// After a call without an answer, tries new connections until one works. No further call may come that would show it.
    pub(crate) fn suspect(self: &Arc<Self>, client: &Arc<Client>) {
        let mut state = self.lock();
        if matches!(*state, State::None) {
            *state = State::Suspected;
            let (outage, client) = (self.clone(), client.clone());
            tokio::spawn(async move {
                while let Err(why) = client.check_connection().await {
                    *outage.lock() = State::Confirmed(why);
                    tokio::time::sleep(CHECK_EVERY).await;
                }
                *outage.lock() = State::None;
            });
        }
    }

    pub(crate) fn trouble(&self) -> Option<String> {
        match &*self.lock() {
            State::Confirmed(why) => Some(format!("the service cannot be reached: {why}")),
            State::None | State::Suspected => None,
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }
}
