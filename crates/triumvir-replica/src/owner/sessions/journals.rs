//! The numbers of journals in databases, from the frames that carry them until a record has them.
//!
//! Every batch of the leader begins with the numbers that are not applied yet. So a number is recorded no later than what
//! its frame leads to, such as an End. A new leader proposes End only after it has got COMMITTED itself.

use std::collections::BTreeMap;

use triumvir_protocol::{Decisions, Incarnation, ParticipantId, Record};

/// What the holders have told this replica.
#[derive(Debug, Default)]
pub(crate) struct Journals {
    /// The highest number from each participant's latest incarnation.
    heard: BTreeMap<ParticipantId, (Incarnation, u64)>,
    /// The number with which each has last proved its lock. It tells the journal from a dump of it.
    proved: BTreeMap<ParticipantId, u64>,
}

impl Journals {
    pub(super) fn hear(&mut self, participant: ParticipantId, from: Incarnation, number: u64) {
        let heard = self.heard.entry(participant).or_insert((from, number));
        *heard = (from, number).max(*heard);
    }

    /// What the registered incarnation has told. A journal from before it is refused for its incarnation.
    pub(crate) fn heard(&self, decisions: &Decisions, participant: ParticipantId) -> Option<u64> {
        let (from, number) = *self.heard.get(&participant)?;
        let known = decisions.participants().get(&participant)?;
        (known.incarnation == from).then_some(number)
    }

    /// The record of all numbers that are higher than the applied ones, if there are any.
    pub(crate) fn record(&self, decisions: &Decisions) -> Option<Record> {
        let numbers: Vec<_> = self.news(decisions).collect();
        (!numbers.is_empty()).then(|| Record::Confirmed(numbers.into()))
    }

    /// The holder has just proved its lock.
    pub(crate) fn note_proof(&mut self, participant: ParticipantId) {
        if let Some((_, number)) = self.heard.get(&participant) {
            self.proved.insert(participant, *number);
        }
    }

    /// Whether a number must not wait for other records: the log lacks a proof, or does not say yet that one of these
    /// journals is in a database.
    pub(crate) fn is_urgent(&self, decisions: &Decisions) -> bool {
        self.news(decisions).any(|(participant, _)| {
            let recorded = decisions.journals().get(&participant);
            recorded.is_none() || recorded < self.proved.get(&participant)
        })
    }

    fn news(&self, decisions: &Decisions) -> impl Iterator<Item = (ParticipantId, u64)> {
        self.heard.keys().filter_map(move |participant| {
            let heard = self.heard(decisions, *participant)?;
            let is_new = decisions.journals().get(participant) < Some(&heard);
            is_new.then_some((*participant, heard))
        })
    }
}

#[cfg(test)]
mod tests {
    use triumvir_protocol::{DiskId, ParticipantKind, Register};

    use super::*;

    const P1: ParticipantId = ParticipantId(1);

    fn start(decisions: &mut Decisions, previous: u64) {
        let register = Register {
            name: "stock".into(),
            disk: DiskId(7),
            previous: Incarnation(previous),
            nonce: previous.into(),
            address: "127.0.0.1:1".into(),
            replace: false,
            kind: ParticipantKind::default(),
            at_millis: 0,
            id: None,
        };
        decisions.apply(1, Record::Register(register));
    }

    #[test]
    fn the_highest_number_of_the_present_holder_is_proposed_until_it_is_applied() {
        let (mut decisions, mut journals) = (Decisions::default(), Journals::default());
        let confirmed = |number| Record::Confirmed([(P1, number)].into());
        start(&mut decisions, 0);
        journals.hear(P1, Incarnation(1), 5);
        journals.hear(P1, Incarnation(1), 4);
        assert_eq!(journals.record(&decisions), Some(confirmed(5)));
        assert!(journals.is_urgent(&decisions));
        decisions.apply(3, confirmed(5));
        assert_eq!(journals.record(&decisions), None);
        journals.hear(P1, Incarnation(1), 9);
        assert!(!journals.is_urgent(&decisions));
        journals.note_proof(P1);
        assert!(journals.is_urgent(&decisions));
        start(&mut decisions, 1);
        assert_eq!(journals.record(&decisions), None);
        journals.hear(P1, Incarnation(2), 6);
        assert_eq!(journals.record(&decisions), Some(confirmed(6)));
    }
}
