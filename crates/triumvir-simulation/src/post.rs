//! Single messages of the protocol. The judge sees each of them, and a storm loses, delays, repeats and reorders them.
//!
//! Connections keep their order, so the network alone does that only in the rare moments in which one breaks.

use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::mem::discriminant;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::Instant;
use triumvir_protocol::{Answer, Ballot, Digest, HorizonNotice, Message, Request, Target, TxnId};

use crate::host;
use crate::judge::Judge;
use crate::network::running;

/// By how many milliseconds messages of one kind are late at most.
const LATE: [u64; 4] = [50, 200, 600, 2000];
/// What can happen to them: the chance to arrive at once, and the number of late copies.
const TROUBLES: [(f64, usize); 5] = [(0.0, 0), (0.5, 0), (0.0, 1), (0.0, 2), (1.0, 3)];
/// For how many of a hundred transactions a storm is a duel.
const DUELS: u64 = 40;

/// Carries the messages of all participants. Clones are the same post.
#[derive(Clone, Debug)]
pub(crate) struct Post {
    judge: Judge,
    state: Arc<Mutex<State>>,
}

#[derive(Debug)]
struct State {
    seed: u64,
    random: StdRng,
    weather: Weather,
}

/// What happens to messages.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Weather {
    /// Nothing.
    Fine,
    /// Many are lost, late or repeated.
    Storm,
    /// Those between participants are lost.
    NoPeers,
    /// Most of those that could end a transaction are held up until this time.
    Jam(Duration),
}

impl Post {
    pub(crate) fn new(seed: u64, judge: Judge) -> Self {
        let state = Arc::new(Mutex::new(State {
            seed,
            random: StdRng::seed_from_u64(seed),
            weather: Weather::Fine,
        }));
        Self { judge, state }
    }

    pub(crate) fn set_weather(&self, weather: Weather) {
        self.lock().weather = weather;
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl State {
    /// A number below `bound` that depends only on the seed and on `what`.
    fn draw(&self, what: impl Hash, bound: u64) -> u64 {
        let mut hasher = DefaultHasher::new();
        (self.seed, what).hash(&mut hasher);
        hasher.finish() % bound
    }

    /// Whether the storm keeps the leader and the participants competing for this transaction, ballot after ballot.
    fn is_duel(&self, txn: TxnId) -> bool {
        self.weather == Weather::Storm && self.draw(txn, 100) < DUELS
    }

    /// The delays of a message that arrives at once with this `chance`, and `late` times within these `millis`.
    fn copies(&mut self, chance: f64, late: usize, millis: Range<u64>) -> Vec<Duration> {
        let first = self.random.random_bool(chance).then_some(0);
        let late = (0..late).map(|_| self.random.random_range(millis.clone()));
        late.chain(first).map(Duration::from_millis).collect()
    }

    /// The delay of a message on this `way`, if a jam holds it up. That is so for `percent` of the ways.
    fn jammed(&self, way: impl Hash, percent: u64) -> Option<Vec<Duration>> {
        let Weather::Jam(until) = self.weather else {
            return None;
        };
        let more = Duration::from_millis(self.draw((&way, 0), 300));
        (self.draw(way, 100) < percent).then(|| vec![host::at(until + more) - Instant::now()])
    }

    /// When the copies of a message arrive. All messages of one `kind` have the same trouble, or none: with a little
    /// of every trouble everywhere, hardly a transaction would get far. `percent` of the kinds have trouble.
    fn delays(&mut self, kind: impl Hash, percent: u64) -> Vec<Duration> {
        let draw = |number: u8, bound| self.draw((&kind, number), bound);
        if self.weather != Weather::Storm || draw(0, 100) >= percent {
            return vec![Duration::ZERO];
        }
        let (trouble, longest) = (draw(1, 5), LATE[draw(2, 4) as usize]);
        let (chance, late) = TROUBLES[trouble as usize];
        self.copies(chance, late, 1..longest)
    }
}

impl triumvir_participant::Post for Post {
    fn sent(&self, to: Target, txn: TxnId, digest: Digest, message: &Message) -> Vec<Duration> {
        self.judge.sent(running(), txn, digest, message);
        let (mut state, to_peer) = (self.lock(), matches!(to, Target::Peer(_)));
        // With every other transaction, fence rounds get as far as their last step.
        let percent = match (state.draw(txn, 2), message) {
            (0, Message::Answer(Answer::Ack { .. })) => 70,
            (0, _) => 0,
            _ => 60,
        };
        if to_peer && let Some(delays) = state.jammed((txn, running(), to), percent) {
            return delays;
        }
        match message {
            _ if to_peer && state.weather == Weather::NoPeers => Vec::new(),
            _ if state.is_duel(txn) => match message {
                Message::Request(Request::Accept { .. }) => state.copies(0.35, 0, 0..0),
                Message::Request(Request::Fence { .. }) => state.copies(1.0, 1, 1..3000),
                Message::Answer(Answer::Ack { .. }) => state.copies(0.8, 6, 50..800),
                _ => vec![Duration::ZERO],
            },
            Message::Request(request) => state.delays((txn, to, discriminant(request)), 30),
            Message::Answer(answer) => {
                state.delays((txn, running(), to_peer, discriminant(answer)), 35)
            }
            Message::Inquiry(_) | Message::Visible => state.delays((txn, running()), 70),
        }
    }

    fn asked(&self, txn: TxnId, digest: Digest, request: &Request) -> Vec<Duration> {
        self.judge.asked(txn, digest, request);
        let (mut state, kind) = (self.lock(), (txn, running(), discriminant(request)));
        if !matches!(request, Request::CanCommit { .. } | Request::Poll)
            && let Some(delays) = state.jammed(kind, 80)
        {
            return delays;
        }
        match (state.is_duel(txn), request) {
            (true, Request::Accept { ballot, .. }) if *ballot == Ballot::ZERO => {
                state.copies(0.0, 3, 400..1200)
            }
            (true, Request::Accept { .. }) => state.copies(0.0, 1, 100..600),
            (true, Request::Fence { .. }) => state.copies(0.5, 1, 1..300),
            (true, _) => vec![Duration::ZERO],
            (false, Request::CanCommit { .. }) => state.delays(kind, 20),
            (false, _) => state.delays(kind, 70),
        }
    }

    fn notified(&self, notice: &HorizonNotice) -> Vec<Duration> {
        self.judge.notified(notice);
        self.lock().delays(running(), 60)
    }
}
