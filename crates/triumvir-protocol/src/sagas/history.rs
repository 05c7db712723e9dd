//! The saga that gets the history of an ended one. docs/use/saga-schedules.md describes its input.

use std::fmt::Write as _;
use std::sync::Arc;

use super::{Declared, Move, MoveKind, Saga, SagaName, SagaState, hash};

/// How many of the last moves the history has.
const EVENTS_MAX: usize = 100;

impl Saga {
    /// The name and the input of the saga that its end starts, if there is one.
    pub(crate) fn history(
        &self,
        name: &SagaName,
        declared: &Declared,
    ) -> Option<(SagaName, Arc<str>)> {
        let ended = self.ended.filter(|_| !self.is_history)?;
        let own = self.plan.as_ref().and_then(|plan| plan.history.as_ref());
        let kind = declared.history().or(own)?;
        let key = hash(&format!("{}/{name}", self.origin()));
        let state = match self.state() {
            SagaState::Terminated => "terminated",
            SagaState::Undone => "undone",
            _ => "done",
        };
        let results = self
            .results()
            .map(|(step, value)| format!(r#""{step}":{value}"#));
        let last = &self.path.moves[self.path.moves.len().saturating_sub(EVENTS_MAX)..];
        let timeline = last.iter().filter_map(|one| self.event(one));
        let input = format!(
            concat!(
                r#"{{"name":{},"state":"{}","cause":{},"parent":{},"started_millis":{},"#,
                r#""ended_millis":{},"input":{},"results":{{{}}},"timeline":[{}]}}"#
            ),
            json(Some(&name.0)),
            state,
            json(self.cause.as_deref()),
            json(self.family.parent.as_ref().map(|parent| &*parent.name.0)),
            self.started,
            ended,
            self.input,
            results.collect::<Vec<_>>().join(","),
            timeline.collect::<Vec<_>>().join(","),
        );
        let name = format!("{kind}/{}-{key:032x}", name.kind());
        Some((SagaName(name.into()), input.into()))
    }

    /// The [`quoted`] name of the saga from which it has its input, as a child or as a history.
    pub(crate) fn source(&self) -> Option<String> {
        let named = self
            .input
            .strip_prefix(r#"{"name":"#)
            .filter(|_| self.is_history);
        let own = named.and_then(|rest| Some(rest.split_once(r#","state":"#)?.0.to_owned()));
        own.or_else(|| Some(quoted(&self.family.parent.as_ref()?.name)))
    }

    fn event(&self, one: &Move) -> Option<String> {
        let (step, visit) = (
            &self.steps().get(one.step)?.name,
            u64::from(one.repeats) + 1,
        );
        let kind = match one.kind {
            MoveKind::Done => "done",
            MoveKind::Refused => "refused",
            MoveKind::Undone => "undone",
            MoveKind::GivenUp => "given-up",
        };
        Some(format!(
            r#"{{"step":"{step}","visit":{visit},"kind":"{kind}","at_millis":{}}}"#,
            one.at
        ))
    }
}

/// A name as the input of a history has it.
pub(crate) fn quoted(name: &SagaName) -> String {
    json(Some(&name.0))
}

/// All replicas must write the same bytes in every version, so no library does this.
fn json(text: Option<&str>) -> String {
    let Some(text) = text else {
        return "null".to_owned();
    };
    let mut json = String::from('"');
    for letter in text.chars() {
        match letter {
            '"' | '\\' | ..' ' => _ = write!(json, "\\u{:04x}", u32::from(letter)),
            other => json.push(other),
        }
    }
    json + "\""
}
