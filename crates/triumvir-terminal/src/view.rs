//! Formats ids, times, states and outcomes, as text for people and as stable words for JSON.

use std::time::{Duration, UNIX_EPOCH};

use humantime_serde::re::humantime;
use serde::Serialize;
use triumvir_client::{AbortCause, Mode, NoReason, Outcome, State, TxnId};
use uuid::Uuid;

use crate::paint::Tone;

pub use triumvir_wire::message::state_word as state;

/// Parses a transaction id: a UUID in any of its text forms.
///
/// # Errors
///
/// It is not a UUID of version 7.
pub fn parse_txn(text: &str) -> Result<TxnId, String> {
    match Uuid::parse_str(text) {
        Ok(id) if id.get_version_num() == 7 => Ok(TxnId::from_u128(id.as_u128())),
        Ok(_) => Err(
            "a transaction id must be a UUID of version 7, and this one has another version"
                .to_owned(),
        ),
        Err(_) => {
            Err("expected a complete UUID, such as 0198c1f0-7a55-7d2e-9c11-3f5b0a4e6c21".to_owned())
        }
    }
}

/// The text of a transaction id from a message, or `?` if it is not valid.
pub fn txn_text(bytes: &[u8]) -> String {
    match triumvir_wire::ids::txn("txn", bytes) {
        Ok(txn) => txn.to_string(),
        Err(_) => "?".to_owned(),
    }
}

/// A number with a comma before each three digits.
#[must_use]
pub fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// A text that somebody has chosen, on one line: control characters are escaped.
pub fn plain(text: &str) -> String {
    let mut plain = String::with_capacity(text.len());
    for character in text.chars() {
        match character.is_control() {
            true => plain.extend(character.escape_default()),
            false => plain.push(character),
        }
    }
    plain
}

/// A time for people, rounded: `850 µs`, `12.3 ms`, `4.2 s`, `3 min 5 s`.
pub fn duration(time: Duration) -> String {
    let seconds = time.as_secs_f64();
    let whole = time.as_secs();
    match whole {
        0 if seconds < 0.001 => format!("{} µs", time.as_micros()),
        0 if seconds < 0.1 => format!("{:.1} ms", seconds * 1e3),
        0 => format!("{:.0} ms", seconds * 1e3),
        1..60 => format!("{seconds:.1} s"),
        60..3_600 => format!("{} min {} s", whole / 60, whole % 60),
        3_600..86_400 => format!("{} h {} min", whole / 3_600, whole % 3_600 / 60),
        _ => format!("{} d {} h", whole / 86_400, whole % 86_400 / 3_600),
    }
}

/// Like [`duration`], from milliseconds.
pub fn millis(millis: u64) -> String {
    duration(Duration::from_millis(millis))
}

/// Microseconds as fractional milliseconds, for JSON.
pub fn fraction(micros: u64) -> f64 {
    micros as f64 / 1e3
}

/// A point in time from microseconds since 1970: in UTC, with milliseconds.
pub fn instant(micros: u64) -> String {
    match UNIX_EPOCH.checked_add(Duration::from_micros(micros)) {
        Some(at) => humantime::format_rfc3339_millis(at).to_string(),
        None => format!("{micros} µs after 1970"),
    }
}

/// What a state means, for people.
pub fn meaning(state: State) -> &'static str {
    match state {
        State::Unspecified => "the cluster did not report the state",
        State::NoRecord => {
            "the cluster has no record of the transaction; it may still be committed"
        }
        State::Voting => "its participants are voting",
        State::Proposed => "the replicas are storing the record to commit it",
        State::Recorded => {
            "the replicas have stored the record to commit it; no participant has confirmed it yet"
        }
        State::Committed => "committed; some participants have not confirmed it yet",
        State::Aborted => "nothing of the transaction is or will be applied",
        State::Ended => "ended, and confirmed by all participants",
        State::Expired => "the cluster no longer keeps its outcome",
    }
}

/// What is said of a participant with a heuristic outcome. That `is_certain` if both the outcome and its part are known.
#[doc(hidden)]
pub fn differs(is_certain: bool) -> &'static str {
    match is_certain {
        true => "did not follow the decision",
        false => "may differ from the other participants",
    }
}

/// The colour of a state.
pub fn tone(state: State, outcome: Option<&Outcome>) -> Tone {
    match (outcome, state) {
        (Some(Outcome::Committed), _) => Tone::Good,
        (Some(Outcome::Aborted(_)), _) => Tone::Bad,
        (None, State::Expired | State::NoRecord) => Tone::Faint,
        (None, _) => Tone::Odd,
    }
}

/// The stable word for an outcome.
pub fn outcome(outcome: &Outcome) -> &'static str {
    match outcome {
        Outcome::Committed => "committed",
        Outcome::Aborted(_) => "aborted",
    }
}

/// The stable word for a mode.
pub fn mode(mode: Mode) -> &'static str {
    match mode {
        Mode::ThreePhase => "three-phase",
        Mode::TwoPhase => "two-phase",
    }
}

/// Why a transaction was aborted.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct CauseView {
    /// A stable word. If a participant voted NO, its resource chose the word.
    pub word: String,
    /// The participant that caused the abort.
    pub participant: Option<String>,
    /// The cause in a sentence.
    pub text: String,
    /// Whether the same work may succeed in a new transaction.
    pub retryable: bool,
}

impl From<&AbortCause> for CauseView {
    fn from(cause: &AbortCause) -> Self {
        Self {
            word: cause.word().to_owned(),
            participant: cause.participant().map(str::to_owned),
            text: cause.to_string(),
            retryable: cause.is_retryable(),
        }
    }
}

/// What to do after an abort.
pub fn after_abort(cause: &AbortCause) -> &'static str {
    match cause {
        cause if cause.is_retryable() => {
            "retry the same work in a new transaction, or use --retry-conflicts without --id"
        }
        AbortCause::No {
            reason: NoReason::Resource { .. },
            ..
        } => {
            "check the data that the cause names, change the transaction, and commit it under a \
             new id"
        }
        _ => "to do the work nevertheless, commit it under a new id",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(plain("é\r\x1b[2J"), "é\\r\\u{1b}[2J");
    }

    #[test]
    fn times_are_rounded() {
        let cases = [
            (Duration::from_micros(850), "850 µs"),
            (Duration::from_micros(12_345), "12.3 ms"),
            (Duration::from_millis(450), "450 ms"),
            (Duration::from_millis(4_210), "4.2 s"),
            (Duration::from_secs(185), "3 min 5 s"),
            (Duration::from_secs(7_260), "2 h 1 min"),
            (Duration::from_secs(200_000), "2 d 7 h"),
        ];
        for (time, text) in cases {
            assert_eq!(duration(time), text);
        }
    }

    #[test]
    fn an_id_must_be_complete_and_of_version_7() {
        let id = "0198c1f0-7a55-7d2e-9c11-3f5b0a4e6c21";
        assert_eq!(parse_txn(id).unwrap().to_string(), id);
        assert!(parse_txn("0198c1f0").unwrap_err().contains("complete"));
        let nil = Uuid::nil().to_string();
        assert!(parse_txn(&nil).unwrap_err().contains("version"));
    }

    #[test]
    fn instants_are_utc() {
        assert_eq!(instant(1_700_000_000_123_456), "2023-11-14T22:13:20.123Z");
    }
}
