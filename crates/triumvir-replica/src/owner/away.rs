//! Participants that are away: not connected, or without their database. New transactions that name one are refused
//! at once, so that they lock nothing elsewhere. A restart within `away_after` costs nothing.

use std::collections::{BTreeMap, BTreeSet};

use triumvir_protocol::{ParticipantId, Phase, Registration, Terms};

use super::Owner;
use super::lead::Role;
use crate::state::input::Answered;

impl Owner {
    /// Whether `participant` is away. A participant that was removed or replaced is not.
    pub(super) fn is_away(&self, participant: ParticipantId) -> bool {
        let known = self.decisions.participants().get(&participant);
        let trouble = self.sessions.trouble(participant);
        known.is_some_and(Registration::is_current)
            && trouble.is_some_and(|(since, _)| since >= self.config.away_after)
    }

    /// The names of the participants that are away, with the reason.
    pub(super) fn those_away(&self) -> BTreeMap<String, String> {
        let known = self.decisions.participants().iter();
        let away = known.filter(|(id, _)| self.is_away(**id));
        away.filter_map(|(id, known)| {
            let (_, why) = self.sessions.trouble(*id)?;
            Some((known.name.to_string(), why.to_owned()))
        })
        .collect()
    }

    /// The refusal of a new transaction with these `terms`, if one of its participants is away.
    pub(super) fn refuse_if_away(&self, terms: &Terms) -> Option<Answered> {
        let mut listed = terms.participants.iter().copied();
        let participant = listed.find(|id| self.is_away(*id))?;
        let (since, why) = self.sessions.trouble(participant)?;
        Some(Answered::Away {
            participant,
            since,
            why: why.to_owned(),
        })
    }

    /// Stops waiting for the votes of participants that are away now and were not at the last call.
    pub(super) fn give_up_votes(&mut self) {
        let known = self.decisions.participants().keys().copied();
        let away: BTreeSet<_> = known.filter(|id| self.is_away(*id)).collect();
        let new: Vec<_> = away.difference(&self.away).copied().collect();
        self.away = away;
        let Role::Leading(leading) = &self.role else {
            return;
        };
        if new.is_empty() {
            return;
        }
        let coordinator = &leading.coordinator;
        let waits = |txn| {
            let mut missing = coordinator.waiting_for(txn).into_iter().flatten();
            missing.any(|id| new.contains(&id))
        };
        let voting = coordinator
            .in_flight()
            .filter(|(.., phase)| *phase == Phase::Voting);
        let waiting: Vec<_> = voting
            .map(|(txn, ..)| txn)
            .filter(|txn| waits(*txn))
            .collect();
        for txn in waiting {
            self.coordinate(|coordinator, _, out| coordinator.on_vote_timeout(txn, out));
        }
    }
}
