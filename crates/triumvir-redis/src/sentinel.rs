//! Asks the Sentinels where the primary is, and makes sure that a failover keeps what was written there.
//!
//! In a planned failover, Sentinel promotes a replica while the former primary goes on taking writes for some seconds. So a
//! write counts only when all replicas that Sentinel could promote have it, which a promoted one never does.

use std::collections::HashMap;
use std::time::Duration;

use futures::future::join_all;
use redis::aio::MultiplexedConnection;
use redis::{ConnectionAddr, ConnectionInfo};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};
use triumvir_messages::BrokerError;

use crate::{connect, lost};

/// How long a Sentinel may take to answer, and for how long it is left out when it has not.
const ANSWER_MAX: Duration = Duration::from_secs(1);
const LEFT_OUT: Duration = Duration::from_secs(30);
/// How long the replicas may take to confirm a write.
const WAIT_MILLIS: u32 = 1000;

type Fields = HashMap<String, String>;

/// The Sentinels of one primary.
#[derive(Debug)]
pub(crate) struct Sentinels {
    name: String,
    all: Vec<Mutex<Sentinel>>,
}

#[derive(Debug)]
struct Sentinel {
    place: ConnectionInfo,
    connection: Option<MultiplexedConnection>,
    /// When it has last failed, and why.
    failed: Option<(Instant, String)>,
}

/// What Sentinels say.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct View {
    /// It rises with each failover.
    epoch: u64,
    primary: (String, u16),
    is_failing_over: bool,
    /// How many replicas follow the primary, or could be promoted although they do not.
    replicas: usize,
}

impl View {
    fn of(primary: &Fields, replicas: &[Fields]) -> Option<Self> {
        let has = |one: &Fields, flag| {
            let flags = one.get("flags");
            flags.is_some_and(|flags| flags.split(',').any(|own| own == flag))
        };
        let number = |one: &Fields, name| one.get(name)?.parse::<i64>().ok();
        // Sentinel promotes a replica without its link, too, unless that has been down for so long.
        let down_max = number(primary, "down-after-milliseconds")?.saturating_mul(10);
        let counts = |one: &&Fields| {
            let follows = one
                .get("master-link-status")
                .is_some_and(|link| link == "ok");
            let is_candidate = number(one, "slave-priority") != Some(0)
                && number(one, "master-link-down-time") <= Some(down_max);
            (follows || is_candidate) && !has(one, "s_down")
        };
        Some(Self {
            epoch: primary.get("config-epoch")?.parse().ok()?,
            primary: (
                primary.get("ip")?.clone(),
                primary.get("port")?.parse().ok()?,
            ),
            is_failing_over: has(primary, "failover_in_progress"),
            replicas: replicas.iter().filter(counts).count(),
        })
    }

    /// The settings of `server` with the address of the primary.
    pub(crate) fn lead(&self, server: ConnectionInfo) -> ConnectionInfo {
        let mut address = server.addr().clone();
        if let ConnectionAddr::Tcp(host, port) | ConnectionAddr::TcpTls { host, port, .. } =
            &mut address
        {
            (*host, *port) = self.primary.clone();
        }
        server.set_addr(address)
    }
}

impl Sentinel {
    async fn ask(&mut self, name: &str) -> Result<View, String> {
        if let Some((_, why)) = (self.failed.as_ref()).filter(|(at, _)| at.elapsed() < LEFT_OUT) {
            return Err(why.clone());
        }
        let answer = timeout(ANSWER_MAX, self.try_ask(name)).await;
        let answer = answer.unwrap_or_else(|_| Err("it does not answer".to_owned()));
        let answer = answer.map_err(|why| format!("{}: {why}", self.place.addr()));
        self.failed = answer.clone().err().map(|why| (Instant::now(), why));
        answer
    }

    async fn try_ask(&mut self, name: &str) -> Result<View, String> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => (connect(self.place.clone()).await).map_err(|error| error.to_string())?,
        };
        let mut questions = redis::pipe();
        for question in ["MASTER", "REPLICAS"] {
            questions.cmd("SENTINEL").arg(question).arg(name);
        }
        let answer = questions.query_async(&mut connection).await;
        let (primary, replicas): (Fields, Vec<Fields>) =
            answer.map_err(|error| error.to_string())?;
        self.connection = Some(connection);
        View::of(&primary, &replicas).ok_or_else(|| "its answer cannot be read".to_owned())
    }
}

impl Sentinels {
    /// It does not connect yet.
    pub(crate) fn new(name: &str, places: &[ConnectionInfo]) -> Self {
        let sentinel = |place: &ConnectionInfo| Sentinel {
            place: place.clone(),
            connection: None,
            failed: None,
        };
        Self {
            name: name.to_owned(),
            all: places.iter().map(sentinel).map(Mutex::new).collect(),
        }
    }

    /// What at least half of them know together. All are asked, because only one knows of a planned failover at first.
    pub(crate) async fn view(&self) -> Result<View, BrokerError> {
        let asked = self.all.iter();
        let answers = join_all(asked.map(|one| async { one.lock().await.ask(&self.name).await }));
        let answers = answers.await;
        let views = || answers.iter().flatten();
        let newest = views().max_by_key(|view| (view.epoch, view.replicas));
        let Some(newest) = newest.filter(|_| 2 * views().count() >= answers.len()) else {
            let causes: Vec<_> = answers.into_iter().filter_map(Result::err).collect();
            let why = format!("too few Sentinels name the primary: {}", causes.join("; "));
            return Err(BrokerError::Lost(why));
        };
        Ok(View {
            is_failing_over: views().any(|view| view.is_failing_over),
            ..newest.clone()
        })
    }
}

/// A primary, with the Sentinels that have named it.
#[derive(Debug)]
pub(crate) struct Watched {
    pub(crate) sentinels: Sentinels,
    pub(crate) view: View,
}

impl Watched {
    /// Fails unless it is still the primary, and stays that for now. Returns the number of its replicas.
    pub(crate) async fn check(&self) -> Result<usize, BrokerError> {
        let now = self.sentinels.view().await?;
        match (now.primary == self.view.primary, now.is_failing_over) {
            (true, false) => Ok(now.replicas),
            (false, _) => Err(BrokerError::Lost("Sentinel names another primary".into())),
            (true, true) => Err(BrokerError::Lost("Sentinel is in a failover".into())),
        }
    }

    /// Succeeds if each replica has all up to the last write of this connection to the `server`.
    pub(crate) async fn confirm(&self, server: &MultiplexedConnection) -> Result<(), BrokerError> {
        let replicas = self.check().await?;
        let mut wait = redis::cmd("WAIT");
        wait.arg(replicas).arg(WAIT_MILLIS);
        let confirmed: usize = wait.query_async(&mut server.clone()).await.map_err(lost)?;
        match confirmed >= replicas {
            true => Ok(()),
            false => Err(BrokerError::Lost(format!(
                "only {confirmed} of {replicas} replicas confirm writes. Messages wait until the others do, or until \
                 Sentinel takes them for down. One that stays without its link needs `replica-priority 0`"
            ))),
        }
    }
}
