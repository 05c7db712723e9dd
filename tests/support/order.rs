//! The transaction of most tests: an order for a book. It writes one new key at `orders` and
//! increments a counter at `stock`. It can be repeated with the same id and content.

use anyhow::{Context as _, bail};
use tokio::task::JoinHandle;
use triumvir_client::{
    Client, CommitError, Committed, Mode, Transaction, TxnId, Wait, add, draw_txn, put,
};
use triumvir_testkit::ProcessName;

use crate::{DEADLINE, FIRST, PARTICIPANTS, Setup, System};

/// The counter at `stock`.
pub(crate) const BOOK: &str = "book";

/// An order that a client has asked to commit.
#[derive(Debug)]
pub struct Pending {
    /// The transaction's id.
    pub txn: TxnId,
    /// The commit protocol's mode.
    pub mode: Mode,
    /// The client's pending call.
    pub answer: JoinHandle<Result<Committed, CommitError>>,
}

/// A client that knows a single replica.
#[derive(Debug)]
pub struct ReplicaClient {
    client: Client,
}

impl ReplicaClient {
    /// Starts to commit an order in three-phase mode.
    pub fn begin(&self) -> Pending {
        begin(&self.client, Mode::ThreePhase)
    }
}

impl System {
    /// Starts to commit an order in three-phase mode. The client knows all replicas and repeats its
    /// call until it learns the outcome.
    pub fn begin(&self) -> Pending {
        begin(&self.client, Mode::ThreePhase)
    }

    /// Like [`System::begin`], but the client waits until the order is applied.
    pub fn begin_awaited(&self) -> Pending {
        let (txn, mode) = (draw_txn(), Mode::ThreePhase);
        let answer = tokio::spawn(order(&self.client, txn, mode).wait(Wait::Applied).commit());
        Pending { txn, mode, answer }
    }

    /// Sends the same order again, from a client that knows only `replica`.
    pub fn repeat_at(&self, replica: &ProcessName, pending: &Pending) -> anyhow::Result<Pending> {
        let client = self.client_of(replica)?;
        let Pending { txn, mode, .. } = *pending;
        let answer = tokio::spawn(order(&client, txn, mode).commit());
        Ok(Pending { txn, mode, answer })
    }

    /// Connects a client that knows only `replica`. So no other leader receives the transaction's
    /// content from the client. The connection is already open when this returns, so that opening
    /// it takes no time from a lease or a timer later.
    pub async fn connect(&self, replica: &ProcessName) -> anyhow::Result<ReplicaClient> {
        let client = self.client_of(replica)?;
        client.list(false, 1, None).await?;
        Ok(ReplicaClient { client })
    }

    /// Starts a cluster led by the first replica and asks it to commit an order. On return the
    /// leader has stopped itself: all votes are in, and the record is not yet proposed.
    pub async fn start_with_all_votes(setup: Setup, mode: Mode) -> anyhow::Result<(Self, Pending)> {
        let setup = setup.failpoints(FIRST, "leader::after-all-votes=1*return(stop)");
        let mut system = Self::start_with(setup).await?;
        let pending = begin(&system.connect(&FIRST).await?.client, mode);
        system.cluster.wait_stopped(&FIRST).await?;
        Ok((system, pending))
    }

    /// Waits until the client is told that the order is committed, then repeats the call.
    pub async fn wait_committed(&self, mut pending: Pending) -> anyhow::Result<Pending> {
        (&mut pending.answer).await??;
        Ok(self.repeat(pending))
    }

    /// Waits until the client is told that the order is aborted, then repeats the call.
    pub async fn wait_aborted(&self, mut pending: Pending) -> anyhow::Result<Pending> {
        match (&mut pending.answer).await? {
            Err(CommitError::Aborted { .. }) => Ok(self.repeat(pending)),
            other => bail!("the client was told {other:?}"),
        }
    }

    /// Repeats the call with the same id and content, as a client does that lost its connection.
    #[must_use]
    pub fn repeat(&self, pending: Pending) -> Pending {
        pending.answer.abort();
        let answer = tokio::spawn(order(&self.client, pending.txn, pending.mode).commit());
        Pending { answer, ..pending }
    }

    /// A client that knows only `replica`, at first.
    pub fn client_of(&self, replica: &ProcessName) -> anyhow::Result<Client> {
        let address = self.cluster.slot(replica)?.address().to_string();
        let client = Client::builder()
            .replicas([address])
            .credentials(self.cluster.credentials())
            .timeout(DEADLINE)
            .build();
        client.with_context(|| format!("a client of {replica}"))
    }
}

fn begin(client: &Client, mode: Mode) -> Pending {
    let txn = draw_txn();
    let answer = tokio::spawn(order(client, txn, mode).commit());
    Pending { txn, mode, answer }
}

/// The order as a transaction that can be committed.
pub(crate) fn order(client: &Client, txn: TxnId, mode: Mode) -> Transaction {
    client
        .transaction()
        .id(txn)
        .mode(mode)
        .at(PARTICIPANTS[0], put(txn.to_string(), "one book"))
        .at(PARTICIPANTS[1], add(BOOK, 1))
}
