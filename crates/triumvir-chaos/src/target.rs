//! The cluster of a run: its replicas and participants, and whether they are healthy.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tonic::transport::Channel;
use triumvir_client::{Client, Code, Credentials, StatusResponse, sql};
use triumvir_terminal::exit::Exit;
use triumvir_terminal::failure::Failure;
use triumvir_transport::{Expected, Link, Role, Timeouts};
use triumvir_wire::v1::ParticipantStatus;
use triumvir_wire::v1::prepared_work_client::PreparedWorkClient;
use triumvir_wire::v1::transactions_client::TransactionsClient;

use crate::history::Kind;
use crate::store::Other;

/// How to reach a cluster.
#[derive(Clone, Debug, Default)]
pub struct Access {
    /// The addresses of replicas. One that runs is enough.
    pub replicas: Vec<String>,
    /// The operator's certificate, if the cluster is encrypted.
    pub credentials: Credentials,
    /// The names of the participants that take part.
    pub participants: Vec<String>,
    /// Those of other kinds, such as message brokers.
    pub(crate) others: Vec<(String, Other)>,
}

/// The cluster of a run.
#[derive(Debug)]
pub struct Target {
    /// A client that knows all replicas.
    pub client: Client,
    /// The operator's certificate.
    pub credentials: Credentials,
    /// The addresses of all replicas, by id.
    pub replicas: BTreeMap<u64, String>,
    /// The participants that take part.
    pub participants: Vec<Participant>,
}

/// A participant that takes part.
#[derive(Clone, Debug)]
pub struct Participant {
    /// Its name.
    pub name: String,
    /// Its address.
    pub address: Address,
    /// What it stores data in.
    pub kind: Kind,
    /// How to use it if it has only the ids of transactions.
    pub(crate) other: Option<Other>,
}

/// The latest address of a participant, which can have a new port after each start.
#[derive(Clone, Debug)]
pub struct Address(Arc<Mutex<String>>);

impl Address {
    fn new(address: &str) -> Self {
        Self(Arc::new(Mutex::new(address.to_owned())))
    }

    pub(crate) fn get(&self) -> String {
        self.0.lock().clone()
    }

    fn set(&self, address: &str) {
        address.clone_into(&mut self.0.lock());
    }
}

impl Target {
    /// Finds the cluster, and checks that all replicas and the participants work. `timeout` is the
    /// timeout of each call.
    ///
    /// # Errors
    ///
    /// The cluster is not healthy, or a participant does not exist or cannot take part.
    pub async fn find(access: Access, timeout: Duration) -> Result<Self, Failure> {
        let client = |replicas: Vec<String>| {
            let client = Client::builder()
                .replicas(replicas)
                .credentials(access.credentials.clone())
                .timeout(timeout);
            client.build()
        };
        let replicas = addresses(&client(access.replicas.clone())?).await?;
        let client = client(replicas.values().cloned().collect())?;
        let leader = leader(&client).await?;
        let mut target = Self {
            client,
            credentials: access.credentials,
            replicas,
            participants: Vec::new(),
        };
        let participants = access.participants.iter().map(|name| (name, None));
        let others = access
            .others
            .iter()
            .map(|(name, other)| (name, Some(other)));
        for (name, other) in participants.chain(others) {
            let participant = target.participant(name, other, &leader).await?;
            target.participants.push(participant);
        }
        Ok(target)
    }

    async fn participant(
        &self,
        name: &str,
        other: Option<&Other>,
        leader: &StatusResponse,
    ) -> Result<Participant, Failure> {
        let mut present = present(leader);
        let Some(found) = present.find(|one| one.name == name) else {
            let names: Vec<_> = self::present(leader).map(|one| one.name.clone()).collect();
            let message = format!("there is no participant {name}");
            let failure = Failure::coded(Exit::Refused, Code::UnknownParticipant, message);
            return Err(match names.is_empty() {
                true => failure.next("start at least two participants first"),
                false => failure.next(format!("use some of these: {}", names.join(", "))),
            });
        };
        if !found.session {
            return Err(unhealthy(format!(
                "the participant {name} is not connected to the leader"
            )));
        }
        Ok(Participant {
            name: name.to_owned(),
            address: Address::new(&found.address),
            kind: match other {
                Some(_) => Kind::Other,
                None => self.kind(name, found).await?,
            },
            other: other.cloned(),
        })
    }

    /// Asks the leader for the participants' present addresses.
    pub(crate) async fn refresh(&self) {
        for replica in self.client.status().await {
            if let Ok(status) = replica.status
                && status.leader == Some(status.replica)
            {
                self.note_addresses(&status);
            }
        }
    }

    /// Notes the participants' addresses in the leader's status.
    pub(crate) fn note_addresses(&self, leader: &StatusResponse) {
        for participant in &self.participants {
            let found = present(leader).find(|one| one.name == participant.name);
            if let Some(found) = found.filter(|found| !found.address.is_empty()) {
                participant.address.set(&found.address);
            }
        }
    }

    /// Finds out what a participant stores data in, and whether it accepts the transactions of a run.
    async fn kind(&self, name: &str, found: &ParticipantStatus) -> Result<Kind, Failure> {
        // A replica answers at the address of a hosted database, and would be taken for an impostor.
        let is_database = matches!(&*found.kind, "postgres" | "mariadb");
        if !is_database && self.has_keys(name, &found.address).await? {
            return Ok(Kind::KeyValue);
        }
        let version = self.client.transaction().at(name, sql("select version()"));
        let refused = match version.commit().await {
            Ok(committed) => {
                let answer = committed.results.raw(name).cloned().unwrap_or_default();
                if String::from_utf8_lossy(&answer).contains("PostgreSQL") {
                    return Ok(Kind::Postgres);
                }
                if found.kind == "mariadb" {
                    return Ok(Kind::Mariadb);
                }
                "it is neither a key-value store nor a database".to_owned()
            }
            Err(error) => error.to_string(),
        };
        let failure = Failure::new(
            Exit::Refused,
            format!("the participant {name} cannot participate: {refused}"),
        );
        Err(failure.next(
            "check that its database exists and can be reached. Use --other for a message broker or a service",
        ))
    }

    async fn has_keys(&self, name: &str, address: &str) -> Result<bool, Failure> {
        match self.client.kv(address)?.get(["triumvir-chaos"]).await {
            Ok(_) => Ok(true),
            Err(failure) if failure.code == Code::UnsupportedVersion => Ok(false),
            Err(failure) => Err(unhealthy(format!(
                "the participant {name} at {address} does not answer: {failure}"
            ))),
        }
    }

    /// A connection to the process at `address`.
    ///
    /// # Errors
    ///
    /// The process does not answer.
    pub async fn connect(&self, address: &str, role: Role) -> Result<Channel, Failure> {
        Ok(self
            .process(address, Expected::any(role))?
            .connect()
            .await?)
    }

    fn process(
        &self,
        address: &str,
        expected: Expected,
    ) -> Result<triumvir_transport::Target, Failure> {
        let target = self
            .credentials
            .target(address, expected, Timeouts::default());
        target.map_err(|error| Failure::usage(format!("{address}: {error}")))
    }

    /// Calls one replica, which answers itself if it can.
    pub(crate) async fn replica(
        &self,
        address: &str,
    ) -> Result<TransactionsClient<Channel>, Failure> {
        let channel = self.connect(address, Role::Replica).await?;
        Ok(TransactionsClient::new(channel))
    }

    /// The calls of a database's participant for operators.
    pub(crate) async fn prepared_work(
        &self,
        participant: &Participant,
    ) -> Result<PreparedWorkClient<Link>, Failure> {
        let expected = Expected::named(Role::Participant, &participant.name);
        let process = self.process(&participant.address.get(), expected)?;
        Ok(PreparedWorkClient::new(process.connect_link().await?))
    }
}

/// The addresses of all replicas, by id. One that answers knows the others.
async fn addresses(client: &Client) -> Result<BTreeMap<u64, String>, Failure> {
    let (mut addresses, mut members) = (BTreeMap::new(), Vec::new());
    let mut failure = None;
    for replica in client.status().await {
        match replica.status {
            Ok(status) => {
                addresses.insert(status.replica, replica.address);
                members.extend(status.members);
            }
            Err(error) => failure = Some(error),
        }
    }
    if addresses.is_empty() {
        let failure = failure.unwrap_or_else(|| Code::Unreachable.into());
        return Err(Failure::from(failure)
            .next("start the cluster first, and name its replicas with --replicas"));
    }
    for member in members.into_iter().filter(|member| member.voter) {
        addresses.entry(member.replica).or_insert(member.address);
    }
    Ok(addresses)
}

/// The state of the cluster as its leader sees it. Only the leader knows which participants are
/// connected to it. All replicas must answer.
async fn leader(client: &Client) -> Result<StatusResponse, Failure> {
    let mut leader = None;
    for replica in client.status().await {
        let status = replica.status.map_err(|failure| {
            let address = &replica.address;
            unhealthy(format!(
                "the replica at {address} does not answer: {failure}"
            ))
        })?;
        if status.leader == Some(status.replica) {
            leader = Some(status);
        }
    }
    leader.ok_or_else(|| unhealthy("the replicas have no leader".to_owned()))
}

/// The participants that can take part in transactions.
pub(crate) fn present(status: &StatusResponse) -> impl Iterator<Item = &ParticipantStatus> {
    let participants = status.participants.iter();
    participants.filter(|one| !one.replaced && !one.removed)
}

fn unhealthy(what: String) -> Failure {
    let message = format!("the cluster is not healthy: {what}");
    Failure::new(Exit::Unreachable, message)
        .next("`triumvir cluster status` shows all processes. Start those that are missing first")
}
