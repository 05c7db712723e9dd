//! The outbox of a run: applications write rows in ordinary transactions, and the run records what has arrived.

mod writers;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use parking_lot::{Mutex, MutexGuard};
use serde_json::Value;
use tokio::time::{sleep, timeout};
use triumvir_client::{ListSagasRequest, SagaPlan, SagaStep};
use triumvir_terminal::exit::Exit;
use triumvir_terminal::failure::Failure;

pub use self::writers::Writers;
use crate::command::RunArgs;
use crate::faults::LOST_MAJORITY;
use crate::history::{Contents, Outbox, Record, Recorder};
use crate::observe::leftover;
use crate::target::Target;

/// The only sagas that rows may start. The run's workers would otherwise end those of the user.
const SAGAS: &str = "saga.chaos";
const KIND: &str = "chaos";
const START: &str = r#"{"start": {"key": "{txn}"}}"#;
const WORKERS: usize = 4;
/// How long the first rows may stay in the table.
const FIRST_MAX: Duration = Duration::from_secs(30);
/// How long after the last transaction a row may still be in the table, or its saga be open.
const REST_MAX: Duration = Duration::from_secs(120);
const AGAIN: Duration = Duration::from_millis(300);

/// The outbox of a run, if it has one.
#[derive(Debug, Default)]
pub(crate) struct Relayed {
    database: String,
    writers: Option<Writers>,
    rate: u32,
    /// The destinations, and whether each must get a row only once.
    once: BTreeMap<String, bool>,
    /// The sagas that the workers have got, each with the idempotency key of its step.
    started: Mutex<BTreeSet<(String, String)>>,
}

impl Relayed {
    /// The outbox of the run with this name.
    ///
    /// # Errors
    ///
    /// The arguments do not fit together.
    pub(crate) fn new(args: &RunArgs, run: &str) -> Result<Self, Failure> {
        let Some((database, destinations)) = &args.outbox else {
            return Ok(Self::default());
        };
        let wrong = |why: String| {
            let next = "`triumvir chaos --help` says what the flag needs";
            Failure::usage(format!("--outbox: {why}")).next(next)
        };
        if args.faults.contains(&LOST_MAJORITY) {
            return Err(wrong("a lost majority may lose or repeat rows".to_owned()));
        }
        let mut hosted = args.participant.iter();
        let hosted = hosted.find(|(name, _)| name == database && args.hosted.contains(name));
        let url = hosted.map(|(_, url)| url).or(args.outbox_url.as_ref());
        let url = url.ok_or_else(|| match args.local {
            true => wrong(format!("the replicas host no --participant {database}")),
            false => wrong(format!("name the URL of {database} with --outbox-url")),
        })?;
        let (mut parts, mut once) = (Vec::new(), BTreeMap::new());
        for at in destinations.split(',') {
            let (part, is_once) = match args.other.iter().find(|(name, _)| name == at) {
                _ if at == SAGAS => (Some(START.to_owned()), true),
                Some((_, other)) => (with_keys(&other.add), other.once),
                None => return Err(wrong(format!("{at:?} is neither {SAGAS} nor in --other"))),
            };
            let part = part.ok_or_else(|| wrong(format!("the `add` of {at} has no messages")))?;
            if once.insert(at.to_owned(), is_once).is_none() {
                parts.push((at.to_owned(), part));
            }
        }
        Ok(Self {
            database: database.clone(),
            writers: Some(Writers::new(url, run, parts)),
            rate: args.rate.div_ceil(2),
            once,
            started: Mutex::default(),
        })
    }

    /// Creates the run's table, and checks that a row for each destination is relayed.
    ///
    /// # Errors
    ///
    /// The database refuses, or the rows stay.
    pub(crate) async fn create(&self) -> Result<(), Failure> {
        let (Some(writers), database) = (&self.writers, &self.database) else {
            return Ok(());
        };
        let refused = |why| Failure::new(Exit::Refused, format!("the outbox of {database}: {why}"));
        writers.create().await.map_err(|why| {
            refused(why).next(
                "the run needs the table that `triumvir outbox table` prints, and the right to create one of its own",
            )
        })?;
        writers.wait_relayed(FIRST_MAX).await.map_err(|why| {
            refused(why).next(
                "check that the destinations work, and that the cluster's --outbox names them",
            )
        })
    }

    /// Writes rows for as long as `load` runs. Then waits until they have left the table, and their sagas have ended.
    pub(crate) async fn beside<F: Future>(&self, target: &Target, seed: u64, load: F) -> F::Output {
        let Some(writers) = &self.writers else {
            return load.await;
        };
        let has_sagas = self.once.contains_key(SAGAS);
        let rows = async {
            let done = tokio::select! {
                done = load => done,
                never = writers.write(seed, self.rate) => never,
            };
            // What is left counts as lost.
            if writers.wait_relayed(REST_MAX).await.is_ok() && has_sagas {
                let _ = timeout(REST_MAX, sagas_ended(target)).await;
            }
            done
        };
        tokio::select! {
            done = rows => done,
            _ = join_all((0..WORKERS).map(|_| self.worker(target))), if has_sagas => unreachable!("workers never end"),
        }
    }

    async fn worker(&self, target: &Target) {
        let step = SagaStep::call("note").timeout(Duration::from_secs(2));
        let plan = SagaPlan::new(KIND, [step]).worker(KIND);
        loop {
            match target.client.sagas().claim(&plan, 10 * AGAIN).await {
                Ok(Some(attempt)) => {
                    let started = (attempt.saga.clone(), attempt.key.clone());
                    self.started().insert(started);
                    let _ = attempt.commit(true).await;
                }
                Ok(None) | Err(_) => sleep(AGAIN).await,
            }
        }
    }

    fn started(&self) -> MutexGuard<'_, BTreeSet<(String, String)>> {
        self.started.lock()
    }

    /// Records what is committed and what has arrived. The brokers have these `contents`.
    pub(crate) async fn record(&self, contents: &[Contents], recorder: &Recorder) {
        let Some(writers) = &self.writers else {
            return;
        };
        let left = |what| recorder.write(&Record::Leftover(leftover(&self.database, None, what)));
        if let Err(why) = writers.wait_relayed(Duration::ZERO).await {
            left(why);
        }
        for (at, once) in &self.once {
            let mut arrived: Vec<String> = match contents.iter().find(|one| one.participant == *at)
            {
                Some(contents) => contents.relayed.clone(),
                None if at == SAGAS => {
                    let id = |(saga, _): &(String, String)| saga.replacen("chaos/", "", 1);
                    self.started().iter().map(id).collect()
                }
                // That it could not be read is recorded already.
                None => continue,
            };
            arrived.retain(|id| writers.is_own(id));
            match writers.committed(at).await {
                Ok(committed) => recorder.write(&Record::Outbox(Outbox {
                    at: at.clone(),
                    once: *once,
                    ordered: at != SAGAS,
                    committed,
                    arrived,
                })),
                Err(why) => left(why),
            }
        }
    }

    /// Removes the run's table and rows.
    ///
    /// # Errors
    ///
    /// The database does not answer, or refuses.
    pub(crate) async fn remove(&self) -> Result<(), Failure> {
        let Some(writers) = &self.writers else {
            return Ok(());
        };
        let failed = |why| Failure::new(Exit::Internal, format!("{}: {why}", self.database));
        writers.remove().await.map_err(failed)
    }
}

/// Gives each message of a part the key of its row, so that Kafka keeps their order.
fn with_keys(part: &str) -> Option<String> {
    let mut part: Value = serde_json::from_str(part).ok()?;
    for message in part.get_mut("publish")?.as_array_mut()? {
        message
            .as_object_mut()?
            .insert("key".to_owned(), "{key}".into());
    }
    Some(part.to_string())
}

async fn sagas_ended(target: &Target) {
    let request = ListSagasRequest {
        kind: KIND.to_owned(),
        limit: 1,
        ..ListSagasRequest::default()
    };
    let open = || target.client.sagas().list(request.clone());
    while !open().await.is_ok_and(|open| open.sagas.is_empty()) {
        sleep(AGAIN).await;
    }
}
