//! Asks the cluster, with the rights of one person.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use triumvir_client::{Client, Credentials, Failure};
use triumvir_terminal::outbox::Holder;
use triumvir_transport::{Identity, Link, Role};
use triumvir_wire::v1::PreparedTransaction;

use crate::look::{Look, Participant, SagaCounts};
use crate::prepared_work::PreparedWork;

/// How long a process may take to answer. The pages say who has not.
pub(crate) const ANSWER_TIME: Duration = Duration::from_secs(1);
/// How many open transactions are listed, the oldest first.
const LISTED: u32 = 1_000;

/// The cluster.
#[derive(Debug)]
pub(crate) struct Source {
    credentials: Credentials,
    /// Who is looking. Unset if connections are not encrypted.
    person: OnceLock<Identity>,
    /// Whether somebody starts processes again that have ended.
    supervised: bool,
    /// The time that an operator allows for an action.
    timeout: Duration,
    asked: Mutex<Asked>,
    /// A connection to each participant, by name and address.
    participants: Mutex<BTreeMap<(String, String), Link>>,
    work: PreparedWork,
}

/// The replicas that are asked.
#[derive(Debug)]
struct Asked {
    addresses: BTreeSet<String>,
    client: Client,
}

/// What a participant has answered about its prepared work.
pub(crate) type Work = (String, Result<Arc<[PreparedTransaction]>, String>);

impl Source {
    /// # Errors
    ///
    /// An address is not valid.
    pub(crate) fn new(
        replicas: Vec<String>,
        credentials: Credentials,
        timeout: Duration,
        supervised: bool,
    ) -> Result<Self, triumvir_client::BuildError> {
        let client = client(&replicas, &credentials)?;
        Ok(Self {
            supervised,
            timeout,
            person: credentials
                .identity()
                .map(OnceLock::from)
                .unwrap_or_default(),
            credentials,
            asked: Mutex::new(Asked {
                addresses: replicas.into_iter().collect(),
                client,
            }),
            participants: Mutex::default(),
            work: PreparedWork::default(),
        })
    }

    /// Asks the cluster who the bearer of a token is.
    pub(crate) async fn introduce(&self) -> Result<(), Failure> {
        if self.credentials.have_token()
            && let Ok(person) = self.patient_client().who_am_i().await?.identity.parse()
        {
            self.person.get_or_init(|| person);
        }
        Ok(())
    }

    pub(crate) fn person(&self) -> Option<&Identity> {
        self.person.get()
    }

    pub(crate) fn may_only_look(&self) -> bool {
        self.person()
            .is_some_and(|person| person.role() == Role::Viewer)
    }

    /// Whether a replica serves the pages to a person who has logged in.
    pub(crate) fn is_hosted(&self) -> bool {
        !self.credentials.have_token()
            && self.person().is_some_and(|person| person.token().is_some())
    }

    /// For reads.
    pub(crate) fn client(&self) -> Client {
        self.asked.lock().client.clone()
    }

    /// For actions.
    pub(crate) fn patient_client(&self) -> Client {
        self.client().with_timeout(self.timeout)
    }

    /// Asks all processes. Only the leader knows all findings, and the operator need not have named it.
    pub(crate) async fn look(&self) -> Look {
        let look = self.ask().await;
        match self.learn(&look) {
            true => self.ask().await,
            false => look,
        }
    }

    /// Asks all known processes at once.
    async fn ask(&self) -> Look {
        let client = self.client();
        let (open, outside) = (client.list(false, LISTED, None), client.outside().list());
        let (replicas, open, outside) = tokio::join!(client.status(), open, outside);
        let mut look = Look::new(&replicas, self.supervised);
        let present = look.participants.iter().filter(|one| one.is_connected());
        let asked = present.map(|one| self.prepared(&one.name, &one.address));
        let (work, sagas) = tokio::join!(join_all(asked), SagaCounts::ask(&client, &look));
        look.sagas = sagas;
        look.add_findings(&replicas, outside.unwrap_or_default());
        look.add_work(open, work);
        look
    }

    /// Asks members from now on that the operator has not named. Returns whether there are any.
    fn learn(&self, look: &Look) -> bool {
        let members = look.replicas.iter().map(|replica| replica.address.clone());
        let addresses: BTreeSet<_> = members.collect();
        let mut asked = self.asked.lock();
        if addresses.is_subset(&asked.addresses) {
            return false;
        }
        asked.addresses.extend(addresses);
        let all: Vec<_> = asked.addresses.iter().cloned().collect();
        if let Ok(client) = client(&all, &self.credentials) {
            asked.client = client;
        }
        true
    }

    async fn prepared(&self, name: &str, address: &str) -> Work {
        let asked = self.work.ask(name, || self.participant(name, address));
        let listed = asked.await.map_err(|failure| failure.to_string());
        (name.to_owned(), listed)
    }

    /// The calls of a participant for operators.
    pub(crate) fn participant(&self, name: &str, address: &str) -> Result<Link, Failure> {
        // The replica that relays calls may be lost.
        if self.credentials.have_token() {
            return self.client().participant_link(name, address);
        }
        let mut known = self.participants.lock();
        // The participants of one replica share its address.
        let key = (name.to_owned(), address.to_owned());
        if let Some(channel) = known.get(&key) {
            return Ok(channel.clone());
        }
        let channel = self.client().participant_link(name, address)?;
        known.insert(key, channel.clone());
        Ok(channel)
    }

    /// The calls about the outbox of a database. Counting its rows may take as long as an action.
    pub(crate) fn holder(&self, database: &Participant) -> Result<Holder, Failure> {
        let channel = self.participant(&database.name, &database.address)?;
        Ok(Holder::new(channel, self.timeout))
    }

    /// A request of an action.
    pub(crate) fn timed<T>(&self, message: T) -> tonic::Request<T> {
        request(message, self.timeout)
    }
}

pub(crate) fn request<T>(message: T, time: Duration) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.set_timeout(time);
    request
}

fn client(
    replicas: &[String],
    credentials: &Credentials,
) -> Result<Client, triumvir_client::BuildError> {
    let builder = Client::builder().replicas(replicas.iter().cloned());
    builder
        .credentials(credentials.clone())
        .timeout(ANSWER_TIME)
        .build()
}
