//! Runs a participant on the disk or the tables of a simulation, which also sees its messages and decides when they
//! arrive.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::Debug;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::mpsc;
use triumvir_protocol::{
    Branch, Digest, Horizon, HorizonNotice, Message, ParticipantId, Request, Target, TxnId,
};
use triumvir_storage::{Database, StorageError};

use crate::journal::Contents;
use crate::members::context::Input;
use crate::network::frames::Envelope;
use crate::network::router::Router;
use crate::runtime::Parts;
use crate::tables::{self, Stored, Tables, TablesError};
use crate::{Config, DataFolder, KvConfig, KvResource, Resource, Runtime};

/// Sees the messages of one participant. Each method returns the delays of the copies that arrive: none if the message
/// is lost.
#[doc(hidden)]
pub trait Post: Debug + Send + Sync {
    /// The participant sends a message.
    fn sent(&self, to: Target, txn: TxnId, digest: Digest, message: &Message) -> Vec<Duration>;
    /// A replica sends a request to it.
    fn asked(&self, txn: TxnId, digest: Digest, request: &Request) -> Vec<Duration>;
    /// A replica reports the horizon to it.
    fn notified(&self, notice: &HorizonNotice) -> Vec<Duration>;
}

/// Takes messages through a [`Post`].
#[derive(Clone, Debug)]
pub(crate) struct Detour {
    post: Arc<dyn Post>,
    router: Weak<Router>,
    runtime: Handle,
}

impl Detour {
    /// Passes on what the participant sends.
    pub(crate) fn send(&self, messages: Vec<(Target, Envelope)>) {
        let Some(router) = self.router.upgrade() else {
            return;
        };
        let mut now = Vec::new();
        for sent in messages {
            let (to, (txn, digest, message)) = &sent;
            let delays = self.post.sent(*to, *txn, *digest, message);
            let copy = || {
                let (router, sent) = (router.clone(), sent.clone());
                async move { router.route(vec![sent]) }
            };
            if self.schedule(delays, copy) {
                now.push(sent);
            }
        }
        router.route(now);
    }

    /// Passes on what arrives for the owner task. What peers send has been through their own post.
    async fn receive(self, mut inbox: mpsc::Receiver<Input>, owner: mpsc::Sender<Input>) {
        while let Some(mut input) = inbox.recv().await {
            if let Input::Coordinator {
                replica,
                epoch,
                since,
                horizon,
                requests,
                ..
            } = &mut input
            {
                let frame = |horizon, requests| {
                    let input = Input::Coordinator {
                        replica: *replica,
                        epoch: *epoch,
                        since: *since,
                        horizon,
                        requests,
                        awaited: Vec::new(),
                        urgent: Vec::new(),
                        forbidden: Vec::new(),
                        traces: Vec::new(),
                    };
                    let owner = owner.clone();
                    async move { drop(owner.send(input).await) }
                };
                *horizon = horizon.take().filter(|notice| {
                    let copy = || frame(Some(notice.clone()), Vec::new());
                    self.schedule(self.post.notified(notice), copy)
                });
                requests.retain(|asked @ (txn, digest, request)| {
                    let copy = || frame(None, vec![asked.clone()]);
                    self.schedule(self.post.asked(*txn, *digest, request), copy)
                });
            }
            if owner.send(input).await.is_err() {
                return;
            }
        }
    }

    /// Delivers a `copy` after each delay. Returns whether the message itself arrives at once.
    fn schedule<F>(&self, delays: Vec<Duration>, copy: impl Fn() -> F) -> bool
    where
        F: Future<Output = ()> + Send + 'static,
    {
        for delay in delays.iter().copied().filter(|delay| !delay.is_zero()) {
            let copy = copy();
            self.runtime.spawn(async move {
                tokio::time::sleep(delay).await;
                copy.await;
            });
        }
        delays.contains(&Duration::ZERO)
    }
}

/// Runs a key-value participant with a database that is open already, until `shutdown` or an error. `around` can wrap its
/// store.
///
/// # Errors
///
/// As [`DataFolder::open`], [`Builder::build`](crate::Builder::build) and [`Runtime::run`].
#[doc(hidden)]
pub async fn run_in_simulation<R: Resource>(
    config: Config,
    database: Database,
    around: impl FnOnce(KvResource) -> R,
    post: Arc<dyn Post>,
    shutdown: impl Future<Output = ()>,
) -> Result<(), Box<dyn Error + Send + Sync>> {
    let directory = DataFolder::on(database, &config)?;
    let store = KvResource::new(&directory, KvConfig::default());
    let reads = store.service();
    let runtime = Runtime::builder(config, directory, around(store)).serve(reads);
    runtime.through(post).build().await?.run(shutdown).await?;
    Ok(())
}

impl Parts {
    /// Takes all messages through `post`.
    pub(crate) fn detour(&mut self, post: Arc<dyn Post>) {
        let router = &self.context.router;
        let detour = router.detour.get_or_init(|| Detour {
            post,
            router: Arc::downgrade(router),
            runtime: Handle::current(),
        });
        let (owner, inbox) = mpsc::channel(self.inbox.max_capacity());
        let inbox = std::mem::replace(&mut self.inbox, inbox);
        tokio::spawn(detour.clone().receive(inbox, owner));
    }
}

/// How a thread of a simulation waits.
type Parking = (Waker, Box<dyn Fn()>);

thread_local! {
    static PARKING: OnceCell<Parking> = const { OnceCell::new() };
}

/// From now on, this thread calls `park` while it waits for the tables of a journal, and an answer wakes `waker`. So a
/// simulation decides when the thread goes on.
#[doc(hidden)]
pub fn park_in_simulation(waker: Waker, park: impl Fn() + 'static) {
    PARKING.with(|parking| {
        parking.get_or_init(|| (waker, Box::new(park)));
    });
}

/// Blocks this thread until `future` is ready.
pub(crate) fn block_on<F: Future>(future: F) -> F::Output {
    PARKING.with(|parking| {
        let Some((waker, park)) = parking.get() else {
            return futures::executor::block_on(future);
        };
        let mut future = pin!(future);
        loop {
            match future.as_mut().poll(&mut Context::from_waker(waker)) {
                Poll::Ready(output) => return output,
                Poll::Pending => park(),
            }
        }
    })
}

/// What a participant has on its disk.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct OnDisk {
    pub horizon: Horizon,
    /// The bound of the restored cluster that it has joined, or zero.
    pub joined: Horizon,
    pub branches: BTreeMap<TxnId, Branch>,
}

/// The id of the participant, and what it has on its disk. `None` before its registration.
///
/// # Errors
///
/// The journal cannot be read.
#[doc(hidden)]
pub fn stored(database: &Database) -> Result<Option<(ParticipantId, OnDisk)>, StorageError> {
    Ok(on_disk(Contents::load(database)?))
}

/// Like [`stored`], for the tables of a journal in `cluster`. Each row of `all` counts, also an ended one.
///
/// # Errors
///
/// The journal cannot be read.
#[doc(hidden)]
pub fn stored_in_tables(
    all: Stored,
    cluster: &str,
) -> Result<Option<(ParticipantId, OnDisk)>, TablesError> {
    let branches = all
        .branches
        .iter()
        .map(|row| Ok((row.txn, tables::decode(row)?)));
    let branches = branches.collect::<Result<_, StorageError>>()?;
    let tables = Tables {
        stored: all,
        jobs: mpsc::unbounded_channel().0,
        registers_first: false,
        before_write: Box::new(|| {}),
    };
    let contents = tables::Rows::open(tables, cluster)?.contents;
    Ok(on_disk(Contents {
        branches,
        ..contents
    }))
}

fn on_disk(contents: Contents) -> Option<(ParticipantId, OnDisk)> {
    let disk = OnDisk {
        horizon: contents.horizon,
        joined: contents.joined.bound,
        branches: contents.branches,
    };
    contents.registration.map(|(id, _)| (id, disk))
}
