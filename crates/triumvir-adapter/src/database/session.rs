//! The session in which the adapter holds the lock on the participant's name, so that only one adapter works under
//! this name. All other connections wait until this session is up.

use std::error::Error;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::{DatabaseError, Server};

/// How long the session of a killed former adapter may take to end.
const PREDECESSOR_MAX: Duration = Duration::from_secs(5);
/// The same if its machine is lost: the server notices only after a while that it cannot reach that machine.
const LOST_MACHINE_MAX: Duration = Duration::from_secs(60);
const RETRY_MIN: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(5);

/// The time in which the adapter holds the lock without interruption. Data that was read in a session may be used only
/// while that session is up: after that, another adapter may have changed what is prepared.
#[derive(Debug)]
pub struct Session<F> {
    /// Unique within this process.
    pub number: u64,
    /// When it began, in milliseconds since the Unix epoch.
    pub since_millis: u64,
    /// What does not change during the session.
    pub facts: F,
}

impl<F> Session<F> {
    /// The only session of a term. It begins now.
    pub(super) fn of_term(facts: F) -> Self {
        Self {
            number: 0,
            since_millis: now_millis(),
            facts,
        }
    }
}

/// Whether the database can be used.
#[derive(Debug)]
pub enum Health<F, P> {
    /// It cannot be used now, for this reason.
    Down(String),
    /// It can be used, in this session.
    Up(Arc<Session<F>>),
    /// It cannot be used until an operator has fixed this problem.
    Stopped(P),
}

impl<F, P: Error> Health<F, P> {
    /// The current session.
    ///
    /// # Errors
    ///
    /// There is none.
    pub fn session<C>(&self) -> Result<Arc<Session<F>>, DatabaseError<C>> {
        match self {
            Self::Up(session) => Ok(session.clone()),
            Self::Down(why) => Err(DatabaseError::Unreachable(why.clone())),
            Self::Stopped(problem) => Err(DatabaseError::Unreachable(problem.to_string())),
        }
    }
}

/// Why the lock was not taken.
#[derive(Debug)]
pub enum Missed<P> {
    /// The database cannot be used now, for this reason.
    Database(String),
    /// An operator must fix this problem first.
    Problem(P),
}

/// Takes the lock on the participant's name, and takes it again whenever it is lost. Returns only with a problem.
/// `replaces` says that the machine or the data folder of the former adapter is lost.
pub(super) async fn keep<S: Server>(
    server: S,
    replaces: bool,
    health: watch::Sender<Health<S::Facts, S::Problem>>,
) {
    let (mut pause, mut logged) = (RETRY_MIN, String::new());
    let mut last = None;
    loop {
        let why = match open(&server, last.as_deref(), replaces).await {
            Ok((session, connection)) => {
                metrics::gauge!("triumvir_adapter_up").set(1.0);
                let session = Arc::new(session);
                last = Some(session.clone());
                health.send_replace(Health::Up(session));
                let why = server.ended(connection).await;
                tracing::warn!(why, "the connection to the database is lost");
                metrics::gauge!("triumvir_adapter_up").set(0.0);
                (pause, logged) = (RETRY_MIN, String::new());
                why
            }
            Err(Missed::Problem(problem)) => {
                tracing::error!(%problem, "the adapter stops until an operator has fixed a problem");
                health.send_replace(Health::Stopped(problem));
                return;
            }
            Err(Missed::Database(why)) => {
                if logged != why {
                    let error = &why;
                    tracing::warn!(
                        error,
                        "the database cannot be reached; new transactions are refused"
                    );
                    logged.clone_from(&why);
                }
                why
            }
        };
        health.send_replace(Health::Down(why));
        sleep(pause).await;
        pause = (pause * 2).min(RETRY_MAX);
    }
}

/// Connects and takes the lock. The session of a former adapter may still hold it for a moment.
async fn open<S: Server>(
    server: &S,
    last: Option<&Session<S::Facts>>,
    replaces: bool,
) -> Result<(Session<S::Facts>, S::Connection), Missed<S::Problem>> {
    let facts = last.map(|last| &last.facts);
    let mut connection = server.open(facts).await?;
    let patience = match replaces {
        true => LOST_MACHINE_MAX,
        false => PREDECESSOR_MAX,
    };
    let (until, mut told) = (Instant::now() + patience, !replaces);
    while let Some(holder) = server.lock(&mut connection, facts).await? {
        if Instant::now() >= until {
            let reason = format!("another session holds the lock of this participant: {holder}");
            return Err(match last {
                Some(_) => Missed::Database(reason),
                None => Missed::Problem(server.other_adapter(holder)),
            });
        }
        if !std::mem::replace(&mut told, true) {
            tracing::warn!(
                holder,
                "waiting until the server has noticed that the former adapter is gone. If it still runs, stop it"
            );
        }
        sleep(RETRY_MIN).await;
    }
    let number = last.map_or(0, |last| last.number + 1);
    let since_millis = now_millis();
    let session = Session {
        number,
        since_millis,
        facts: server.begin(&mut connection, facts).await?,
    };
    Ok((session, connection))
}

fn now_millis() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    u64::try_from(since.unwrap_or_default().as_millis()).unwrap_or(u64::MAX)
}
