//! Participants that are away: not connected, or without their database. New transactions that name one are refused
//! at once, so that they lock nothing elsewhere. A restart within `away_after` costs nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use triumvir_protocol::{Decisions, ParticipantId, Phase, Registration, Terms, TxnId};

use crate::Config;
use crate::owner::context::Context;
use crate::owner::sessions::Sessions;
use crate::state::input::{Answered, Stores};

/// The participants that were away at the last tick.
#[derive(Default)]
pub(crate) struct Away {
    participants: BTreeSet<ParticipantId>,
}

impl Away {
    /// The transactions that wait for the votes of participants that are away now and were not at the last call.
    pub(crate) fn votes_to_give_up(&mut self, cx: &Context<'_>) -> Vec<TxnId> {
        let known = cx.decisions.participants().keys().copied();
        let away = known.filter(|id| is_away(cx.config, cx.decisions, cx.sessions, *id));
        let away: BTreeSet<_> = away.collect();
        let new: Vec<_> = away.difference(&self.participants).copied().collect();
        self.participants = away;
        let Some(coordinator) = cx.coordinator.filter(|_| !new.is_empty()) else {
            return Vec::new();
        };
        let waits = |txn| {
            let mut missing = coordinator.waiting_for(txn).into_iter().flatten();
            missing.any(|id| new.contains(&id))
        };
        let voting = coordinator
            .in_flight()
            .filter(|(.., phase)| *phase == Phase::Voting);
        voting
            .map(|(txn, ..)| txn)
            .filter(|txn| waits(*txn))
            .collect()
    }
}

/// Whether `participant` is away. A participant that was removed or replaced is not.
pub(crate) fn is_away(
    config: &Config,
    decisions: &Decisions,
    sessions: &Sessions,
    participant: ParticipantId,
) -> bool {
    let known = decisions.participants().get(&participant);
    let trouble = sessions.trouble(participant);
    known.is_some_and(Registration::is_current)
        && trouble.is_some_and(|(since, _)| since >= config.away_after)
}

/// For how long `participant` cannot take part in transactions, and why. Without a session, its copies may know why.
pub(crate) fn trouble(
    decisions: &Decisions,
    sessions: &Sessions,
    participant: ParticipantId,
) -> Option<(Duration, String)> {
    let (since, why) = sessions.trouble(participant)?;
    let known = decisions.participants().get(&participant);
    let absent = known.filter(|_| !sessions.is_up(participant));
    let copies = absent.map(|known| sessions.copies.of(&known.name, Instant::now()));
    let why = match copies.and_then(|copies| copies.troubles.into_iter().next()) {
        Some(copy) => format!("{why}, and its copy at {} says: {}", copy.address, copy.why),
        None => why.to_owned(),
    };
    Some((since, why))
}

/// What an application must know before it works in the participants' stores.
pub(crate) fn stores(cx: &Context<'_>, carried: &[String]) -> Stores {
    let offer = |name: &String| {
        Some((
            name.clone(),
            cx.sessions
                .offer(cx.decisions, cx.decisions.participant(name)?),
        ))
    };
    let known = cx.decisions.participants().iter();
    let identities =
        known.filter_map(|(id, known)| Some((known.name.to_string(), cx.sessions.identity(*id)?)));
    Stores {
        away: those_away(cx),
        identities: identities.collect(),
        offers: carried.iter().filter_map(offer).collect(),
    }
}

/// The names of the participants that are away, each with a text such as "down for 4 s: it is not connected".
fn those_away(cx: &Context<'_>) -> BTreeMap<String, String> {
    let known = cx.decisions.participants().iter();
    let away = known.filter(|(id, _)| is_away(cx.config, cx.decisions, cx.sessions, **id));
    away.filter_map(|(id, known)| {
        let (since, why) = trouble(cx.decisions, cx.sessions, *id)?;
        let text = format!("down for {} s: {why}", since.as_secs());
        Some((known.name.to_string(), text))
    })
    .collect()
}

/// The refusal of a new transaction with these `terms`, if one of its participants is away.
pub(crate) fn refuse_if_away(
    config: &Config,
    decisions: &Decisions,
    sessions: &Sessions,
    terms: &Terms,
) -> Option<Answered> {
    let mut listed = terms.participants.iter().copied();
    let participant = listed.find(|id| is_away(config, decisions, sessions, *id))?;
    let (since, why) = trouble(decisions, sessions, participant)?;
    Some(Answered::Away {
        participant,
        since,
        why,
    })
}
