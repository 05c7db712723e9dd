//! What a holder does in the background for applications that carry their votes. docs/internals/carried-votes.md has the
//! rules, and `driver/carried.rs` takes their branches over.

mod offers;
mod watch;

use std::fmt::Debug;
use std::sync::Arc;

use tokio::sync::mpsc;
use triumvir_protocol::{Fate, HorizonNotice, TxnId, Voters};

pub(crate) use self::offers::{OfferState, Offers};
pub(crate) use self::watch::LIST_EVERY;
use crate::members::context::Context;
use crate::{ResourceError, Write};

/// A database that has the journal, and in which applications can carry their votes.
#[tonic::async_trait]
pub trait Carrier: Debug + Send + Sync {
    /// Takes the lock with this number, or makes sure that it is still held. The error says why there is no offer.
    async fn offer(&self, lock: i64) -> Result<(), String>;

    /// Succeeds when nobody has that lock any more.
    async fn withdraw(&self, lock: i64) -> Result<(), ResourceError>;

    /// The carried work that is prepared.
    async fn prepared(&self) -> Result<Vec<(TxnId, Voters)>, ResourceError>;

    /// Those of `txns` whose markers are committed.
    async fn committed(&self, txns: &[TxnId]) -> Result<Vec<TxnId>, ResourceError>;

    /// A carried transaction above `bound` whose marker is committed.
    async fn committed_above(&self, bound: TxnId) -> Result<Option<TxnId>, ResourceError>;

    /// Tries once to stop the application's work on its branch, and says how far that has come.
    async fn take_over(&self, txn: TxnId) -> Result<Taken, ResourceError>;

    /// Tries once to roll back carried work that the journal has refused, or that has come after the end of its branch.
    async fn discard(&self, txn: TxnId) -> Result<(), ResourceError>;

    /// Returns when the cluster has recorded that the work of `txn` is gone, although all have voted for it.
    async fn report_lost(&self, txn: TxnId);

    /// Lets the markers and tombstones go of the transactions that are `over`.
    async fn forget(&self, over: &HorizonNotice) -> Result<(), ResourceError>;
}

/// The result of [`Carrier::take_over`].
#[derive(Debug)]
pub enum Taken {
    /// For work that is still prepared, the write is that of a vote, and a commit or an abort follows.
    Found(Fate, Option<Box<Write>>),
    /// There is no work, and a tombstone keeps the application from carrying a vote later.
    Nothing,
    /// The application's session is still at work.
    Busy,
}

/// What the background tells the owner task.
#[derive(Debug)]
pub(crate) enum News {
    /// The markers of these transactions are committed.
    Committed(Vec<TxnId>),
    /// The application has had its time to commit these.
    Overdue(Vec<TxnId>),
    /// This work has been prepared for longer than any commit takes.
    Abandoned(Vec<(TxnId, Voters)>),
    /// A takeover has ended. `None` stands for [`Taken::Nothing`].
    TakenOver(TxnId, Option<(Fate, Option<Box<Write>>)>),
}

/// The owner task's side of the background.
#[derive(Debug)]
pub(crate) struct Background {
    pub(crate) carrier: Arc<dyn Carrier>,
    pub(crate) offers: Arc<Offers>,
    /// Transactions whose applications are about to commit.
    pub(crate) expected: mpsc::UnboundedSender<TxnId>,
    /// The latest notice, with the live branches among its exceptions.
    pub(crate) over: tokio::sync::watch::Sender<HorizonNotice>,
    pub(crate) news: mpsc::UnboundedReceiver<News>,
}

impl Background {
    /// Also returns the future that does the work. It never ends.
    pub(crate) fn new(
        context: Arc<Context>,
        carrier: Arc<dyn Carrier>,
    ) -> (Self, impl Future<Output = ()>) {
        let (expected, awaited) = mpsc::unbounded_channel();
        let (tell, news) = mpsc::unbounded_channel();
        let (over, notices) = tokio::sync::watch::channel(HorizonNotice::default());
        let offers = Arc::new(Offers::new(context, carrier.clone()));
        let background = Self {
            carrier: carrier.clone(),
            offers: offers.clone(),
            expected,
            over,
            news,
        };
        let work = async move {
            tokio::join!(
                offers.keep(),
                watch::markers(&*carrier, awaited, &tell),
                watch::abandoned(&*carrier, &offers, &tell),
                watch::forget(&*carrier, &offers, notices),
            );
        };
        (background, work)
    }
}
