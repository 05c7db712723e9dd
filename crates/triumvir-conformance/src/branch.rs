//! The messages of one transaction, as the relay sees them.

use std::fmt;

use triumvir_wire::v1::participant_message::Body;
use triumvir_wire::v1::{self, answer, request};

/// The messages of a transaction that commits, in their order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Step {
    /// The participant is asked to do the work.
    CanCommit,
    /// It answers YES, READ or NO.
    Vote,
    /// It is told that all have voted YES.
    PreCommit,
    /// It confirms that.
    Ack,
    /// It is told to commit.
    DoCommit,
    /// It confirms that it has committed, or aborted.
    End,
}

impl Step {
    /// All steps.
    pub(crate) const ALL: [Self; 6] = [
        Self::CanCommit,
        Self::Vote,
        Self::PreCommit,
        Self::Ack,
        Self::DoCommit,
        Self::End,
    ];

    /// The step of a command. `None` for commands of a transaction that aborts.
    pub(crate) fn of_command(message: &v1::CoordinatorMessage) -> Option<Self> {
        match message.request.as_ref()?.kind.as_ref()? {
            request::Kind::CanCommit(_) => Some(Self::CanCommit),
            request::Kind::Accept(accepted) if accepted.value() == v1::Decision::Commit => {
                Some(Self::PreCommit)
            }
            request::Kind::DoCommit(_) => Some(Self::DoCommit),
            _ => None,
        }
    }

    fn of_answer(message: &v1::ParticipantMessage) -> Option<Self> {
        let answer = match message.body.as_ref()? {
            Body::Answer(answer) => answer.kind.as_ref()?,
            Body::Visible(_) => return Some(Self::End),
            Body::Inquiry(_) => return None,
        };
        match answer {
            answer::Kind::Yes(_) | answer::Kind::Read(_) | answer::Kind::No(_) => Some(Self::Vote),
            answer::Kind::Ack(_) => Some(Self::Ack),
            answer::Kind::Committed(_) | answer::Kind::Aborted(_) => Some(Self::End),
            _ => None,
        }
    }
}

/// What the participant has voted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Vote {
    Yes,
    Read,
    /// NO, with the reason.
    No(String),
}

impl fmt::Display for Vote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Yes => f.write_str("YES"),
            Self::Read => f.write_str("READ"),
            Self::No(reason) => write!(f, "NO: {reason}"),
        }
    }
}

/// The branch of one transaction.
#[derive(Default)]
pub(crate) struct Branch {
    /// Messages from this step on are withheld.
    hold: Option<Step>,
    /// Whether all messages are withheld, also inquiries and aborts.
    pub(crate) is_cut_off: bool,
    withheld_commands: Vec<v1::CoordinatorMessage>,
    withheld_answers: Vec<v1::ParticipantMessage>,
    /// All commands that the participant has received.
    commands: Vec<v1::CoordinatorMessage>,
    /// The latest vote since the participant has connected, also if it is withheld.
    pub(crate) vote: Option<Vote>,
    /// The number of all answers.
    pub(crate) answers: usize,
    /// Whether the replica has received the participant's last word: committed, aborted or refused.
    pub(crate) has_ended: bool,
}

impl Branch {
    pub(crate) fn new(hold: Option<Step>) -> Self {
        Self {
            hold,
            ..Self::default()
        }
    }

    /// Whether a message of this step is withheld now. So the transaction has come to this step.
    pub(crate) fn is_at(&self, step: Step) -> bool {
        let is = |found: Option<Step>| found == Some(step);
        self.withheld_commands
            .iter()
            .any(|message| is(Step::of_command(message)))
            || self
                .withheld_answers
                .iter()
                .any(|message| is(Step::of_answer(message)))
    }

    /// Notes a command to the participant. Returns whether to pass it on.
    pub(crate) fn command(&mut self, message: &v1::CoordinatorMessage) -> bool {
        let step = Step::of_command(message);
        if self.is_held(step) {
            self.withheld_commands
                .retain(|old| Step::of_command(old) != step);
            self.withheld_commands.push(message.clone());
            return false;
        }
        self.commands.push(message.clone());
        true
    }

    /// Notes an answer of the participant. Returns whether to pass it on.
    pub(crate) fn answer(&mut self, message: &v1::ParticipantMessage) -> bool {
        self.answers += 1;
        if let Some(Body::Answer(answer)) = &message.body {
            match &answer.kind {
                Some(answer::Kind::Yes(_)) => self.vote = Some(Vote::Yes),
                Some(answer::Kind::Read(_)) => self.vote = Some(Vote::Read),
                Some(answer::Kind::No(no)) => {
                    let reason = match no.detail.as_str() {
                        "" => format!("{:?}", no.kind()),
                        detail => detail.to_owned(),
                    };
                    self.vote = Some(Vote::No(reason));
                }
                _ => {}
            }
        }
        self.pass_answer(message)
    }

    fn pass_answer(&mut self, message: &v1::ParticipantMessage) -> bool {
        let step = Step::of_answer(message);
        if self.is_held(step) {
            self.withheld_answers
                .retain(|old| Step::of_answer(old) != step);
            self.withheld_answers.push(message.clone());
            return false;
        }
        self.has_ended |= is_last(message);
        true
    }

    fn is_held(&self, step: Option<Step>) -> bool {
        self.is_cut_off || matches!((step, self.hold), (Some(step), Some(hold)) if step >= hold)
    }

    /// Changes the step from which messages are withheld. Returns those to pass on now.
    pub(crate) fn hold(
        &mut self,
        hold: Option<Step>,
    ) -> (Vec<v1::CoordinatorMessage>, Vec<v1::ParticipantMessage>) {
        (self.hold, self.is_cut_off) = (hold, false);
        let commands = std::mem::take(&mut self.withheld_commands);
        let answers = std::mem::take(&mut self.withheld_answers);
        let commands = commands.into_iter().filter(|message| self.command(message));
        let commands = commands.collect();
        let answers = answers
            .into_iter()
            .filter(|message| self.pass_answer(message));
        (commands, answers.collect())
    }

    /// All commands that the participant has received, the latest first.
    pub(crate) fn commands_backwards(&self) -> Vec<v1::CoordinatorMessage> {
        self.commands.iter().rev().cloned().collect()
    }

    /// Loses what was withheld: the participant has a new session.
    pub(crate) fn reconnect(&mut self) {
        self.withheld_commands.clear();
        self.withheld_answers.clear();
        self.vote = None;
    }
}

/// Whether nothing follows this answer.
fn is_last(message: &v1::ParticipantMessage) -> bool {
    let Some(Body::Answer(answer)) = &message.body else {
        return false;
    };
    matches!(
        answer.kind,
        Some(answer::Kind::Committed(_) | answer::Kind::Aborted(_) | answer::Kind::No(_))
    )
}
