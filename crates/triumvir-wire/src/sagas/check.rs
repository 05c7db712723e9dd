//! Checks what callers say about sagas, before it reaches the log.

use std::sync::Arc;
use std::time::Duration;

use triumvir_protocol::Record;
use triumvir_protocol::sagas::{DATA_MAX, NO_VALUE, Release, STEPS_MAX, SagaName, Skip};

use super::worker::WITHIN_MAX;
use crate::{Code, Failure, document, v1};

/// How long a call waits for an attempt, or for a saga's end, at most.
pub const WAIT_MAX: Duration = Duration::from_secs(60);
/// A step that asks for later attempts without end must not keep the cluster busy.
const LATER_MIN: u64 = 100;
const WORD_MAX: usize = 64;
const KEY_MAX: usize = 200;
/// So many bytes are kept of each end of a traceback. Languages differ in the end that matters.
const TRACEBACK_END: usize = 2048;

/// Checks the name of a kind, a step or a signal. `what` says which.
pub fn word(what: &str, text: &str) -> Result<Arc<str>, Failure> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "_.-".contains(c);
    if (1..=WORD_MAX).contains(&text.len())
        && text.chars().all(is_allowed)
        && !text.starts_with(['.', '-'])
    {
        return Ok(text.into());
    }
    let text = Record::cut(text);
    Err(malformed(format!(
        "{what} has 1 to {WORD_MAX} of A-Z a-z 0-9 _ . -, and does not begin with . or -: {text:?}"
    )))
}

/// Checks `KIND/KEY`. The keys `.` and `..` cannot stand in a URL.
pub fn name(text: &str) -> Result<SagaName, Failure> {
    let (kind, key) = text.split_once('/').unwrap_or((text, ""));
    if key.len() > KEY_MAX || key.contains(char::is_control) || ["", ".", ".."].contains(&key) {
        return Err(malformed(format!(
            "a saga's name is KIND/KEY; the key has 1 to {KEY_MAX} bytes without control characters, and is not . or ..: {:?}",
            Record::cut(text)
        )));
    }
    word("a saga's kind", kind)?;
    Ok(SagaName(text.into()))
}

/// The canonical form of an input, a result or a signal.
pub fn value(field: &str, json: &str) -> Result<Arc<str>, Failure> {
    let json = if json.is_empty() { NO_VALUE } else { json };
    let json = document::canonical(json)
        .map_err(|error| malformed(format!("`{field}` is not valid JSON: {error}")))?;
    if json.len() > DATA_MAX {
        let detail = format!(
            "`{field}` has {} bytes; a saga's input, results and signals have {DATA_MAX} together",
            json.len()
        );
        return Err(Failure::new(Code::RequestTooLarge, detail));
    }
    Ok(json.into())
}

/// Checks the results of the steps that a run has passed.
pub fn passed(wire: Option<&v1::SagaPassed>) -> Result<Option<Vec<Arc<str>>>, Failure> {
    let Some(v1::SagaPassed { results }) = wire else {
        return Ok(None);
    };
    if results.len() >= STEPS_MAX {
        return Err(malformed(format!(
            "a run passes fewer than {STEPS_MAX} steps"
        )));
    }
    let checked = results.iter().map(|json| value("passed", json));
    checked.collect::<Result<_, _>>().map(Some)
}

/// Checks why a worker gives up an attempt.
pub fn release(wire: Option<v1::SagaRelease>) -> Result<Release, Failure> {
    let release = Release::try_from(wire.unwrap_or_default())?;
    let why = plain(match release.why() {
        "" => "the worker gave no reason",
        why => why,
    });
    Ok(match release {
        Release::Refused(_) => Release::Refused(why),
        Release::Error(_) | Release::Lapsed(_) => Release::Error(why),
        Release::Stuck(_) => Release::Stuck(why),
        Release::Fatal(_) => Release::Fatal(why),
        Release::TookEffect(_) => Release::TookEffect(why),
        Release::Later(after, _) if after > WITHIN_MAX => {
            return Err(malformed("`after_millis` is 100 years at most"));
        }
        Release::Later(after, progress) => {
            let progress = progress.map(|json| value("progress", &json));
            Release::Later(after.max(LATER_MIN), progress.transpose()?)
        }
    })
}

/// What is kept of a traceback. It is safe in a terminal.
pub fn traceback(text: &str) -> Option<Arc<str>> {
    let text = text.trim_end();
    let boundary = |at: usize| (at..text.len()).find(|at| text.is_char_boundary(*at));
    let ends = boundary(TRACEBACK_END).zip(boundary(text.len().saturating_sub(TRACEBACK_END)));
    let kept = match ends {
        Some((head, tail)) if head < tail => format!("{}\n…\n{}", &text[..head], &text[tail..]),
        _ => text.to_owned(),
    };
    let kept = kept.replace(|c: char| c.is_control() && !"\n\t".contains(c), "");
    (!kept.is_empty()).then(|| kept.into())
}

/// Checks an operator's reason for `what`.
pub fn because(what: &str, text: &str) -> Result<Arc<str>, Failure> {
    match text.trim().is_empty() {
        true => Err(malformed(format!("{what} needs `because`"))),
        false => Ok(plain(text)),
    }
}

/// Checks an operator's skip.
pub fn skip(wire: &v1::SagaSkip) -> Result<Skip, Failure> {
    if wire.choice.is_some() && (wire.undo || wire.refused) {
        return Err(malformed(
            "only a step that counts as done chooses the next one",
        ));
    }
    Ok(Skip {
        repeats: wire.visit.saturating_sub(1),
        goto: wire.choice.clone().map(Into::into),
        because: because("a skip", &wire.because)?,
        step: word("a step's name", &wire.step)?,
        undo: wire.undo,
        force: wire.force,
        result: (!wire.refused)
            .then(|| value("result", &wire.result))
            .transpose()?,
    })
}

/// A text that fits into a record, and is safe in a terminal.
pub fn plain(text: &str) -> Arc<str> {
    Record::cut(text).replace(char::is_control, " ").into()
}

pub(super) fn malformed(detail: impl Into<String>) -> Failure {
    Failure::new(Code::Malformed, detail)
}
