//! Checks before the vote that the broker has a place for a message, and would take it. After the commit, a
//! message that the broker refuses could only wait.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::{Instant, timeout};
use triumvir_participant::Refusal;

use crate::BrokerError;
use crate::findings::CORRECT_LOGIN;
use crate::records::{Broker, Connection as _, Limits, Record, Route};
use crate::shared::Shared;

/// The code of a refusal because the broker lacks a destination, or a message breaks its limits.
pub(crate) const NO_DESTINATION: &str = "no-destination";

/// How long an answer of the broker is used without asking again.
const FRESH: Duration = Duration::from_secs(10);

/// How long a vote waits for the broker's answer about a known destination. It is then used without the answer,
/// because a broker that hangs must not delay transactions.
const ASK_MAX: Duration = Duration::from_secs(1);

/// The same for a new destination, which is refused without the answer. Less than the default vote timeout.
const ASK_NEW_MAX: Duration = Duration::from_secs(4);

/// A pattern is a key in the journal, and those in MariaDB have 1024 bytes.
const PATTERN_BYTES_MAX: usize = 1_000;

/// How many refused destinations are remembered.
const REFUSED_MAX: usize = 1_000;

/// The known routes, by pattern.
#[derive(Debug)]
pub(crate) struct Routes {
    known: Mutex<HashMap<String, Known>>,
    /// Destinations that the broker has refused, although it may take messages for others of the same route.
    refused: Mutex<HashSet<String>>,
}

#[derive(Debug)]
struct Known {
    /// See [`Route::store`].
    store: String,
    limits: Limits,
    /// The broker would take messages of this size.
    bytes: usize,
    /// Until then, the broker is not asked again about messages that are no larger.
    fresh_until: Option<Instant>,
}

impl Routes {
    /// The routes that were known at the last stop: the pattern, the store and the limits of each.
    pub(crate) fn restore(routes: Vec<(String, String, Limits)>) -> Self {
        let known = routes.into_iter().map(|(pattern, store, limits)| {
            let known = Known {
                store,
                limits,
                bytes: 0,
                fresh_until: None,
            };
            (pattern, known)
        });
        Self {
            known: Mutex::new(known.collect()),
            refused: Mutex::default(),
        }
    }

    /// Whether a route for `message` is known, and whether that answer is fresh.
    fn find<B: Broker>(&self, message: &Record) -> (bool, bool) {
        let is_refused = self.refused().contains(&message.to);
        let (known, now) = (self.lock(), Instant::now());
        let fits = known.iter();
        let fits = fits.filter(|(pattern, _)| B::covers(pattern, &message.to));
        let fresh = |known: &Known| {
            !is_refused
                && known.fresh_until.is_some_and(|until| now < until)
                && message.bytes() <= known.bytes
        };
        fits.fold((false, false), |(_, any), (_, one)| {
            (true, any || fresh(one))
        })
    }

    pub(crate) fn patterns(&self) -> Vec<String> {
        self.lock().keys().cloned().collect()
    }

    /// Checks messages for the destination `to` against the limits of its known routes.
    fn check_limits<B: Broker>(&self, to: &str, messages: &[Record]) -> Result<(), String> {
        let known = self.lock();
        let mut fits = known.iter().filter(|(pattern, _)| B::covers(pattern, to));
        fits.try_for_each(|(_, known)| messages.iter().try_for_each(|one| known.limits.check(one)))
    }

    /// Uses the known routes for `message` without asking the broker for some time.
    fn trust<B: Broker>(&self, message: &Record) {
        let until = Instant::now() + FRESH;
        self.change::<B>(&message.to, |known| {
            known.fresh_until = Some(until);
            known.bytes = known.bytes.max(message.bytes());
        });
    }

    /// Lets each vote ask the broker again until it accepts `to`, because it has refused a message to `to`.
    pub(crate) fn doubt<B: Broker>(&self, to: &str) {
        self.change::<B>(to, |known| known.fresh_until = None);
        let mut refused = self.refused();
        if refused.len() >= REFUSED_MAX {
            refused.clear();
        }
        refused.insert(to.to_owned());
    }

    fn change<B: Broker>(&self, to: &str, change: impl Fn(&mut Known)) {
        let mut known = self.lock();
        let fits = known.iter_mut();
        let fits = fits.filter(|(pattern, _)| B::covers(pattern, to));
        fits.for_each(|(_, one)| change(one));
    }

    fn forget<B: Broker>(&self, to: &str) {
        self.lock().retain(|pattern, _| !B::covers(pattern, to));
    }

    /// Whether this route is known with the same store and limits.
    fn has(&self, route: &Route) -> bool {
        let known = self.lock();
        let known = known.get(&route.pattern);
        known.is_some_and(|known| known.store == route.store() && known.limits == route.limits)
    }

    fn add(&self, route: &Route, bytes: usize) {
        let known = Known {
            store: route.store().to_owned(),
            limits: route.limits.clone(),
            bytes,
            fresh_until: Some(Instant::now() + FRESH),
        };
        self.lock().insert(route.pattern.clone(), known);
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, Known>> {
        self.known.lock()
    }

    fn refused(&self) -> MutexGuard<'_, HashSet<String>> {
        self.refused.lock()
    }
}

impl<B: Broker> Shared<B> {
    /// Refuses messages that have nowhere to go, or that the broker would not take. They have the same destination, and
    /// the largest one is the first.
    pub(crate) async fn check_route(&self, messages: &[Record]) -> Result<(), Refusal> {
        let largest = &messages[0];
        let within_limits = || self.routes.check_limits::<B>(&largest.to, messages);
        let (known, fresh) = self.routes.find::<B>(largest);
        // An operator may just have raised a limit.
        if fresh && within_limits().is_ok() {
            return Ok(());
        }
        self.refresh_route(largest, known).await?;
        within_limits().map_err(|why| Refusal::new(NO_DESTINATION, why))
    }

    async fn refresh_route(&self, message: &Record, known: bool) -> Result<(), Refusal> {
        let to = &message.to;
        let time = if known { ASK_MAX } else { ASK_NEW_MAX };
        match self.ask_route(message, time).await {
            Ok(route) => {
                self.routes.refused().remove(to);
                self.learn(route, message.bytes()).await
            }
            Err(BrokerError::Refused(why)) => {
                self.routes.forget::<B>(to);
                Err(Refusal::new(NO_DESTINATION, why))
            }
            Err(BrokerError::Lost(_)) if known => {
                self.routes.trust::<B>(message);
                Ok(())
            }
            Err(BrokerError::Lost(why)) if crate::broker::says_login_refused(&why) => {
                Err(Refusal::new(
                    "login-refused",
                    format!(
                        "the broker cannot be asked whether {to:?} exists: {why}. An operator must {CORRECT_LOGIN}"
                    ),
                ))
            }
            Err(BrokerError::Lost(why)) => Err(unavailable(format!(
                "the broker cannot be asked whether {to:?} exists, and this participant has never \
                 published to it: {why}"
            ))),
        }
    }

    async fn learn(&self, route: Route, bytes: usize) -> Result<(), Refusal> {
        if route.pattern.len() > PATTERN_BYTES_MAX {
            let why = format!("the name of a destination may have {PATTERN_BYTES_MAX} bytes");
            return Err(Refusal::new(NO_DESTINATION, why));
        }
        if !self.routes.has(&route) {
            let writes = self.writes.get();
            let writes = writes.ok_or_else(|| unavailable("the participant is not registered"))?;
            let forced = writes.force(self.journal.learn(route.clone())).await;
            forced.map_err(|error| unavailable(error.to_string()))?;
        }
        self.routes.add(&route, bytes);
        Ok(())
    }

    async fn ask_route(&self, message: &Record, time: Duration) -> Result<Route, BrokerError> {
        let lost = |why: &str| BrokerError::Lost(why.to_owned());
        let ask = async {
            let connection = self.connection().await?;
            match connection.blocked() {
                Some(why) => Err(BrokerError::Lost(why)),
                None => connection.accepts(message).await,
            }
        };
        let asked = timeout(time, ask).await;
        asked.unwrap_or_else(|_| Err(lost("it does not answer")))
    }
}

fn unavailable(why: impl Into<String>) -> Refusal {
    Refusal::new("unavailable", why).retryable()
}
