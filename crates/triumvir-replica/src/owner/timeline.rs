//! What has happened to a transaction, for people and programs.

use triumvir_protocol::{Decision, Milestone, ParticipantId};
use triumvir_wire::v1::{EventKind, TimelineEvent};

use crate::observe::causes;
use crate::observe::history::{BranchProgress, Entry, Event};
use crate::state::view::Directory;

pub(super) fn timeline(directory: &Directory, entry: &Entry) -> Vec<TimelineEvent> {
    let event = |(at_micros, event): &(u64, Event)| {
        let (kind, participant) = kind(entry, event);
        let participant = participant.map(|id| directory.name(id));
        let participant = participant.unwrap_or_default();
        TimelineEvent {
            at_micros: *at_micros,
            text: text(directory, event, kind, &participant),
            kind: kind.into(),
            participant,
        }
    };
    entry.events.iter().map(event).collect()
}

fn text(directory: &Directory, event: &Event, kind: EventKind, participant: &str) -> String {
    let text = match kind {
        EventKind::Unspecified => "",
        EventKind::Begun => "begun: can-commit is sent to all",
        EventKind::VotedYes => "votes YES",
        EventKind::VotedRead => "votes READ",
        EventKind::VotedNo => "votes NO",
        EventKind::Prepared => "all have voted: pre-commit is proposed",
        EventKind::Recorded => "a record is applied",
        EventKind::PreCommitted => "has stored the pre-commit",
        EventKind::Committed => "decided: committed",
        EventKind::Aborted => {
            let cause = match event {
                Event::Milestone(Milestone::Decided(_, Some(cause))) => {
                    causes::cause_text(directory, cause)
                }
                _ => String::new(),
            };
            return format!("decided: aborted ({cause})");
        }
        EventKind::Applied => "has committed its part",
        EventKind::Undone => "has rolled back its part",
        EventKind::Ended => "ended: all required confirmations have arrived",
    };
    match participant {
        "" => text.to_owned(),
        _ => format!("{participant} {text}"),
    }
}

/// The kind of an event, and whose it is.
fn kind(entry: &Entry, event: &Event) -> (EventKind, Option<ParticipantId>) {
    let milestone = match event {
        Event::Milestone(milestone) => milestone,
        Event::Progress(id, progress) => {
            let kind = match progress {
                BranchProgress::Committed => EventKind::Applied,
                BranchProgress::Aborted => EventKind::Undone,
                _ => EventKind::PreCommitted,
            };
            return (kind, Some(*id));
        }
    };
    match milestone {
        Milestone::Begun => (EventKind::Begun, None),
        Milestone::Voted(id, true) => match entry.branches.get(id) {
            Some(BranchProgress::Read) => (EventKind::VotedRead, Some(*id)),
            _ => (EventKind::VotedYes, Some(*id)),
        },
        Milestone::Voted(id, false) => (EventKind::VotedNo, Some(*id)),
        Milestone::Prepared => (EventKind::Prepared, None),
        Milestone::Recorded => (EventKind::Recorded, None),
        Milestone::Decided(Decision::Commit, _) => (EventKind::Committed, None),
        Milestone::Decided(Decision::Abort, _) => (EventKind::Aborted, None),
        Milestone::Ended => (EventKind::Ended, None),
    }
}
