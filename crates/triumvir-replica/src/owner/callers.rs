//! The callers that wait for an answer about a transaction.
//!
//! A caller of Commit may also wait until the participants have applied the commit. Such a caller moves from
//! `waiting` to `applying` when the decision is made.

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

use tokio::sync::oneshot;
use triumvir_protocol::{Caller, ParticipantId, Payload, Reply, TxnId};

use crate::state::input::{Answered, Parts};

/// All waiting callers.
#[derive(Debug, Default)]
pub(super) struct Callers {
    /// The maximum time that a caller waits, after the decision, for the participants to apply the commit.
    applied_wait: Duration,
    next: u64,
    /// By the id that the coordinator uses for the caller.
    waiting: HashMap<Caller, Waiting>,
    /// For each transaction: the number of callers that want to wait until the commit is applied. It includes
    /// callers that still wait for the decision.
    applied: HashMap<TxnId, usize>,
    /// Callers whose transaction is committed and that wait until it is applied.
    applying: HashMap<TxnId, Vec<Applying>>,
    /// The number of callers in `applying`.
    applying_callers: usize,
    /// For each transaction in `applying`: the participants that have reported that readers see the commit.
    /// They report this before they confirm the commit, because the confirmation waits for the disk.
    visible: HashMap<TxnId, Vec<ParticipantId>>,
    /// The callers in `waiting` for which the PreCommit record is enough.
    recording: HashMap<TxnId, Vec<Caller>>,
}

#[derive(Debug)]
struct Waiting {
    txn: TxnId,
    applied: bool,
    reply: oneshot::Sender<Answered>,
}

#[derive(Debug)]
struct Applying {
    results: BTreeMap<ParticipantId, Payload>,
    until: Instant,
    reply: oneshot::Sender<Answered>,
}

impl Callers {
    pub(super) fn new(applied_wait: Duration) -> Self {
        Self {
            applied_wait,
            ..Self::default()
        }
    }

    /// Adds a caller that waits for an answer about `txn`. With `applied`, it also waits until the
    /// participants have applied a commit.
    pub(super) fn enter(
        &mut self,
        txn: TxnId,
        applied: bool,
        reply: oneshot::Sender<Answered>,
    ) -> Caller {
        self.next += 1;
        let caller = Caller(self.next);
        if applied {
            *self.applied.entry(txn).or_default() += 1;
        }
        let waiting = Waiting {
            txn,
            applied,
            reply,
        };
        self.waiting.insert(caller, waiting);
        caller
    }

    /// Notes that the PreCommit record is enough for `caller`.
    pub(super) fn await_record(&mut self, caller: Caller, txn: TxnId) {
        self.recording.entry(txn).or_default().push(caller);
    }

    /// Answers and returns the callers that have waited for that record.
    pub(super) fn recorded(&mut self, txn: TxnId) -> Vec<Caller> {
        let callers = self.recording.remove(&txn).unwrap_or_default();
        for waiting in callers.iter().filter_map(|it| self.waiting.remove(it)) {
            let _ = waiting.reply.send(Answered::Recorded);
        }
        callers
    }

    /// Whether a caller wants to wait until `txn` is applied. It may still be waiting for the decision.
    pub(super) fn await_applied(&self, txn: TxnId) -> bool {
        self.applied.contains_key(&txn)
    }

    /// Sends the coordinator's reply to the caller. If the transaction is committed and the caller waits until
    /// it is applied, the answer is sent later by [`Callers::applied`].
    pub(super) fn answer(&mut self, caller: Caller, reply: Reply, ended_otherwise: Parts) {
        let Some(waiting) = self.waiting.remove(&caller) else {
            return;
        };
        let Waiting {
            txn,
            applied,
            reply: sender,
        } = waiting;
        match reply {
            Reply::Committed { results } if applied => {
                let until = Instant::now() + self.applied_wait;
                let applying = Applying {
                    results,
                    until,
                    reply: sender,
                };
                self.applying.entry(txn).or_default().push(applying);
                self.applying_callers += 1;
            }
            Reply::Committed { results } => {
                // An error here and below means that the caller no longer waits.
                let _ = sender.send(Answered::Committed {
                    results,
                    applying: Vec::new(),
                    ended_otherwise,
                });
            }
            reply => {
                if applied {
                    self.settle_applied(txn);
                }
                let _ = sender.send(match reply {
                    Reply::Aborted(cause) => Answered::Aborted {
                        cause,
                        ended_otherwise,
                    },
                    reply => Answered::Reply(reply),
                });
            }
        }
    }

    /// Answers the callers that wait until `txn` is applied: all of these callers if `applying` is empty,
    /// because every participant has then applied the commit; otherwise only the callers that have waited for
    /// `applied_wait`.
    pub(super) fn applied(
        &mut self,
        txn: TxnId,
        applying: &[ParticipantId],
        ended_otherwise: &Parts,
    ) {
        let Some(waiting) = self.applying.get_mut(&txn) else {
            return;
        };
        let now = Instant::now();
        let over = |caller: &mut Applying| applying.is_empty() || caller.until <= now;
        let answered: Vec<_> = waiting.extract_if(.., over).collect();
        if waiting.is_empty() {
            self.applying.remove(&txn);
            self.visible.remove(&txn);
        }
        self.applying_callers -= answered.len();
        for caller in answered {
            self.settle_applied(txn);
            let _ = caller.reply.send(Answered::Committed {
                results: caller.results,
                applying: applying.to_vec(),
                ended_otherwise: ended_otherwise.clone(),
            });
        }
    }

    /// The committed transactions for which a caller waits until they are applied.
    pub(super) fn applying(&self) -> Vec<TxnId> {
        self.applying.keys().copied().collect()
    }

    /// Whether `txn` is committed and a caller waits until the commit is applied.
    pub(super) fn is_awaited(&self, txn: TxnId) -> bool {
        self.applying.contains_key(&txn)
    }

    /// Notes that readers at `participant` see the commit of `txn`.
    pub(super) fn visible_at(&mut self, txn: TxnId, participant: ParticipantId) {
        if self.is_awaited(txn) {
            self.visible.entry(txn).or_default().push(participant);
        }
    }

    pub(super) fn is_visible_at(&self, txn: TxnId, participant: ParticipantId) -> bool {
        let seen = self.visible.get(&txn);
        seen.is_some_and(|seen| seen.contains(&participant))
    }

    fn settle_applied(&mut self, txn: TxnId) {
        if let Some(count) = self.applied.get_mut(&txn) {
            *count -= 1;
            if *count == 0 {
                self.applied.remove(&txn);
            }
        }
    }

    /// Removes and returns the callers that have cancelled their calls.
    pub(super) fn take_cancelled(&mut self) -> Vec<(Caller, TxnId)> {
        let gone = self
            .waiting
            .extract_if(|_, waiting| waiting.reply.is_closed());
        let gone: Vec<_> = gone.collect();
        self.recording.retain(|_, callers| {
            callers.retain(|caller| self.waiting.contains_key(caller));
            !callers.is_empty()
        });
        for (_, waiting) in gone.iter().filter(|(_, waiting)| waiting.applied) {
            self.settle_applied(waiting.txn);
        }
        gone.into_iter()
            .map(|(caller, waiting)| (caller, waiting.txn))
            .collect()
    }

    /// Drops all callers. A dropped reply channel means that this replica no longer leads.
    pub(super) fn clear(&mut self) {
        self.waiting.clear();
        self.applied.clear();
        self.applying.clear();
        self.applying_callers = 0;
        self.visible.clear();
        self.recording.clear();
    }

    pub(super) fn len(&self) -> usize {
        self.waiting.len() + self.applying_callers
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_caller_counts_until_it_is_answered() {
        let mut callers = Callers::new(Duration::from_secs(3600));
        let txn = TxnId::at_millis(1);
        let (waiting, mut answers): (Vec<_>, Vec<_>) = (0..3)
            .map(|_| {
                let (reply, answer) = oneshot::channel();
                (callers.enter(txn, true, reply), answer)
            })
            .unzip();
        assert_eq!(callers.len(), 3);
        for caller in waiting {
            let results = BTreeMap::new();
            callers.answer(caller, Reply::Committed { results }, Parts::new());
        }
        assert_eq!(callers.len(), 3, "they wait until the commit is applied");
        callers.applied(txn, &[], &Parts::new());
        assert_eq!(callers.len(), 0);
        assert!(answers.iter_mut().all(|answer| answer.try_recv().is_ok()));
    }
}
