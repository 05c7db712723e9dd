//! Reads what applications have prepared. Requests that gather while a call runs are answered together by the next one,
//! because `XA RECOVER` always lists all prepared transactions of the server.

use std::sync::{Arc, Weak};

use tokio::sync::{mpsc, oneshot};
use triumvir_participant::TxnId;

use crate::adapter::MariadbAdapter;
use crate::connect::connection::DatabaseError;
use crate::connect::name_lock::Session;
use crate::finish::marker::{State, States};
use crate::xid::RECOVER;

/// Maximum number of requests that wait, and that one call answers. For a longer list of ids, MySQL only estimates which
/// index is best.
const BATCH_MAX: usize = 100;

/// The session of a call, and the state of a marker. `None` if the server has not prepared the branch.
type Seen = (Arc<Session>, Option<State>);

#[derive(Debug)]
pub(crate) struct Look {
    txn: TxnId,
    answer: oneshot::Sender<Result<Seen, DatabaseError>>,
}

/// Sends requests to [`serve`].
#[derive(Debug)]
pub(crate) struct Looks(mpsc::Sender<Look>);

impl Looks {
    pub(crate) fn new() -> (Self, mpsc::Receiver<Look>) {
        let (sender, requests) = mpsc::channel(BATCH_MAX);
        (Self(sender), requests)
    }

    /// Looks at the branch of `txn`, with a call that begins after this one.
    pub(crate) async fn at(&self, txn: TxnId) -> Result<Seen, DatabaseError> {
        let ended = || DatabaseError::Unreachable("the adapter is about to stop".to_owned());
        let (answer, seen) = oneshot::channel();
        let sent = self.0.send(Look { txn, answer }).await;
        sent.map_err(|_| ended())?;
        seen.await.unwrap_or_else(|_| Err(ended()))
    }
}

/// Answers requests until the adapter is dropped.
pub(crate) async fn serve(adapter: Weak<MariadbAdapter>, mut requests: mpsc::Receiver<Look>) {
    let mut looks = Vec::new();
    while requests.recv_many(&mut looks, BATCH_MAX).await > 0
        && let Some(adapter) = adapter.upgrade()
    {
        let txns: Vec<_> = looks.iter().map(|look| look.txn).collect();
        let found = read(&adapter, &txns).await;
        for Look { txn, answer } in looks.drain(..) {
            let seen = found.as_ref().map(|(session, listed, states)| {
                let state = listed.contains(&txn).then(|| states.of(txn));
                (session.clone(), state)
            });
            // The caller may have stopped waiting.
            let _ = answer.send(seen.map_err(Clone::clone));
        }
    }
}

/// All prepared branches of the participant, and the markers of `txns`.
async fn read(
    adapter: &MariadbAdapter,
    txns: &[TxnId],
) -> Result<(Arc<Session>, Vec<TxnId>, States), DatabaseError> {
    let session = adapter.frame.session()?;
    let mut lent = adapter.finisher(&session).await?;
    let states = States::queries(&adapter.xids.participant, txns);
    let call = format!("{RECOVER}; {states}");
    let [listed, committed, markers] = lent.connection.batch(&call).await?.results;
    let states = States::read(&mut lent.connection, [committed, markers]).await?;
    lent.give_back();
    Ok((session, adapter.xids.ours(listed)?, states))
}
