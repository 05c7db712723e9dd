//! The bounds of one run of the model checker: which parties exist, and which events can happen.

use std::collections::BTreeMap;

use triumvir_protocol::{Mode, ParticipantId, Payload, Rules, Terms};

use crate::{ClientCall, Vote};

/// What a client asks to commit: the participants, the mode and the payloads. Several contents can
/// be submitted under one transaction id.
#[derive(Clone, Debug)]
pub struct Content {
    pub(crate) terms: Terms,
    pub(crate) payloads: BTreeMap<ParticipantId, Payload>,
}

impl Content {
    /// Creates a content for these `participants`, which are numbered from 1. Each of them gets the
    /// payload `text`.
    ///
    /// # Panics
    ///
    /// If the list of participants is invalid.
    pub fn text(rules: Rules, mode: Mode, participants: &[u32], text: &str) -> Self {
        let payload = Payload::from(text.as_bytes());
        let parts = participants
            .iter()
            .map(|id| (ParticipantId(*id), payload.clone()));
        let parts: Vec<_> = parts.collect();
        Self {
            terms: Terms::under(rules, mode, &parts).expect("a valid list of participants"),
            payloads: parts.into_iter().collect(),
        }
    }
}

/// When the inquire timer of a participant can fire while its branch is in doubt.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Inquiries {
    /// Never.
    Never,
    /// Two times in immediate succession, and then not again until the participant restarts. The
    /// first time, the participant asks the replicas for the outcome. The second time, it also
    /// polls the other participants, because no replica has answered. This option needs few states.
    /// It does not cover a replica that answers late and then sends nothing more: the timer would
    /// have to fire again before the participant could start a fence round.
    Twice,
    /// At any moment, any number of times.
    AnyTime,
    /// Like `AnyTime`, but with fewer states. The timer can fire at any moment until the
    /// participant has sent its inquiry and all its polls. Later firings send nothing new. They
    /// only change data in memory that the fence timer reads, so the model lets the inquire timer
    /// fire only immediately before the fence timer. The answers of prepared peers to polls change
    /// only the same data. The model therefore delivers these answers between the two timers.
    BeforeFence,
}

/// The parties of a run, and the events that can happen in it. There is no limit on how often a
/// message arrives, because repeated messages soon lead only to states that were already visited.
#[derive(Clone, Debug)]
pub struct Bounds {
    /// The protocol rules in force.
    pub rules: Rules,
    /// For each participant, the votes that its resource may give.
    pub votes: Vec<Vec<Vote>>,
    /// The contents that clients submit, all under one transaction id.
    pub contents: Vec<Content>,
    /// The calls that clients make. A leader can receive the same call repeatedly until it has
    /// answered the call.
    pub client_calls: Vec<ClientCall>,
    /// Number of leaders that receive calls of clients. These are the leaders that are activated
    /// first.
    pub called_leaders: usize,
    /// The actions with which every execution begins, as lines of a transcript. The checker
    /// explores what can happen after these actions.
    pub opening: Vec<String>,
    /// Whether every party sends a message as soon as it can, if sending does not change the
    /// party's state. This option needs fewer states. It excludes no execution, because a message
    /// in the network can still arrive at any later time or never. Transcripts become longer.
    pub eager: bool,
    /// Number of leaders. They are activated one after another, so this is the number of leader
    /// changes plus one.
    pub leaders: usize,
    /// Maximum round of a ballot. The checker does not explore steps that need a higher round.
    pub rounds: u32,
    /// For each participant, when its inquire timer can fire.
    pub inquiries: Vec<Inquiries>,
    /// Whether other events can happen while a resource is applying a commit or an abort. If not,
    /// the resource finishes immediately.
    pub slow: bool,
    /// For each participant, whether it accepts commit by committing, as one with its journal in its database does. Other
    /// events can happen before its resource commits, and between that and the record.
    pub commit_is_acceptance: Vec<bool>,
    /// Whether the leader that was activated last can act before it has applied all records in the
    /// log. Earlier leaders always can.
    pub lag: bool,
    /// For each participant, whether it can crash and restart with the data on its disk.
    pub restarts: Vec<bool>,
    /// Maximum number of crashes of each participant. `None` means no limit.
    pub restarts_max: Option<u8>,
    /// Whether the work timers of participants and the vote timers of leaders can fire.
    pub timeouts: bool,
    /// Whether leaders can move the horizon past the transaction.
    pub horizon: bool,
    /// Whether all replicas can be lost once, and the cluster is then restored. What they have sent can still arrive.
    pub restore: bool,
    /// Whether each message of a leader carries the leader's epoch. Without epochs, participants do
    /// not drop messages of former leaders, so the run covers more executions than are possible in
    /// reality.
    pub epochs: bool,
    /// If set, the run checks only this property. Tests of a broken rule use this to find a serious
    /// consequence, such as two different outcomes, instead of the first symptom.
    pub only: Option<&'static str>,
    /// Whether the run fails if a participant raises an [`Alarm`](triumvir_protocol::Alarm).
    pub alarms: bool,
    /// Whether to check in every state that the transaction can finish under each condition of
    /// *Non-blocking* (docs/internals/protocol.md). The check first restarts all parties that the condition
    /// names.
    pub conditions: bool,
    /// Whether to repeat the check of `conditions` without the restart. The parties then continue
    /// with the data in their memory.
    pub memories: bool,
    /// Whether to remove messages and proposed records from the state when they can no longer have
    /// an effect. `prune.rs` gives the reasons. They hold only if no protocol rule is switched off.
    pub prune: bool,
}

impl Bounds {
    /// Bounds with one leader and one three-phase transaction, for which all participants vote YES.
    /// The only faults are late, repeated and lost messages.
    pub fn new(rules: Rules, participants: u32) -> Self {
        let all: Vec<_> = (1..=participants).collect();
        Self {
            rules,
            votes: vec![vec![Vote::Yes]; participants as usize],
            contents: vec![Content::text(rules, Mode::ThreePhase, &all, "a")],
            client_calls: vec![ClientCall::Commit(0)],
            called_leaders: 1,
            opening: Vec::new(),
            eager: false,
            leaders: 1,
            rounds: 1,
            inquiries: vec![Inquiries::Twice; participants as usize],
            slow: false,
            commit_is_acceptance: vec![false; participants as usize],
            lag: false,
            restarts: vec![false; participants as usize],
            restarts_max: None,
            timeouts: false,
            horizon: false,
            restore: false,
            epochs: false,
            only: None,
            alarms: true,
            conditions: false,
            memories: false,
            prune: rules == Rules::default(),
        }
    }

    /// Whether the inquire timer of any participant can fire.
    pub(crate) fn inquired(&self) -> bool {
        self.inquiries
            .iter()
            .any(|inquiries| *inquiries != Inquiries::Never)
    }

    /// Whether the horizon can pass the transaction.
    pub(crate) fn moves_horizon(&self) -> bool {
        self.horizon || self.restore
    }

    /// Whether `opening` appends a record to the log.
    pub(crate) fn is_recorded(&self) -> bool {
        let mut opening = self.opening.iter();
        opening.any(|line| line.starts_with("the log appends"))
    }

    /// Sets `opening` so that the run starts when all participants have voted YES. The first leader
    /// has not received the votes. All messages sent until then can still arrive.
    pub fn open_voted(&mut self) {
        let id = |at: usize| format!("p{}", at + 1);
        let votes = (0..self.votes.len()).map(id);
        let votes = votes.flat_map(|p| {
            let asked = format!("{p} receives n -> {p}: CAN-COMMIT with work a");
            [asked, format!("{p} has prepared: Yes")]
        });
        let start = ["n1 is activated", "a client asks n1: commit a"];
        self.opening = start.map(String::from).into_iter().chain(votes).collect();
    }
}
