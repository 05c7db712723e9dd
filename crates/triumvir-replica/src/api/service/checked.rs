//! Checks a commit request completely before it has any effect.

use std::collections::BTreeSet;

use prost::Message as _;
use triumvir_protocol::{Mode, ParticipantId, Payload, Submission, Terms, TxnId, Voters};
use triumvir_wire::{ApiError, Applied, Code, WireError, document, ids, message, v1};

use crate::Config;
use crate::state::trace_parent::TraceParent;
use crate::state::view::Directory;
use crate::time::clock::ClusterClock;

/// How many characters of `not_carried` are kept.
const REASON_MAX: usize = 256;

const VOTERS_MAX: usize = 3;

/// A request with valid content. The leader still has to look up its participants.
#[derive(Clone, Debug)]
pub(super) struct Checked {
    pub(super) txn: TxnId,
    /// The id of the first attempt at the same work. When two transactions conflict, a resource may prefer
    /// the older one.
    age: TxnId,
    /// The id was drawn for this request.
    pub(super) own_id: bool,
    mode: Mode,
    parts: Vec<(String, Payload)>,
    /// The caller waits until the participants have applied the commit.
    pub(super) applied: bool,
    /// The caller waits only for the PreCommit record.
    pub(super) recorded: bool,
    /// The databases whose votes the caller carries, and whether these are proved.
    carried: Option<(Voters, bool)>,
    pub(super) locks: Vec<i64>,
    pub(super) not_carried: Box<str>,
    /// The caller's span, if it is sampled.
    pub(super) trace: Option<TraceParent>,
}

/// A submission, and its participants in the order of the request.
pub(super) struct Resolved {
    pub(super) submission: Submission,
    pub(super) order: Vec<ParticipantId>,
}

impl Checked {
    /// Checks `request`. A request without a transaction id gets one here, so that it can safely be
    /// forwarded more than once.
    pub(super) fn new(
        request: &mut v1::CommitRequest,
        config: &Config,
        clock: &ClusterClock,
    ) -> Result<Self, ApiError> {
        let size = request.encoded_len();
        if size > config.request_max_bytes {
            let detail = format!("{size} bytes; {} are allowed", config.request_max_bytes);
            return Err(ApiError::new(Code::RequestTooLarge, detail));
        }
        request.own_id |= request.txn.is_empty();
        let txn = ids::client_txn("txn", &request.txn)?.unwrap_or_else(|| clock.new_txn());
        request.txn = ids::txn_bytes(txn);
        check_not_ahead(txn, config, clock)?;
        let age = ids::client_txn("first_attempt", &request.first_attempt)?.unwrap_or(txn);
        let mode = match request.mode() {
            v1::Mode::TwoPhase => Mode::TwoPhase,
            v1::Mode::ThreePhase => Mode::ThreePhase,
            v1::Mode::Unspecified if request.mode == 0 => Mode::ThreePhase,
            v1::Mode::Unspecified => message::mode("mode", request.mode)?,
        };
        let parts = parts(&request.parts, config)?;
        let carried = request
            .carried
            .as_ref()
            .map(|votes| carried(votes, mode))
            .transpose()?;
        let applied = match request.wait() {
            v1::Wait::Recorded if matches!(carried, Some((_, true))) => false,
            v1::Wait::Recorded => {
                return Err(ApiError::new(
                    Code::Malformed,
                    "only proved votes can wait for the record",
                ));
            }
            v1::Wait::Applied => true,
            v1::Wait::Decided => false,
            v1::Wait::Unspecified if request.wait == 0 => false,
            v1::Wait::Unspecified => {
                let (field, value) = ("wait", request.wait);
                return Err(WireError::Unknown { field, value }.into());
            }
        };
        Ok(Self {
            txn,
            age,
            own_id: request.own_id,
            mode,
            parts,
            applied,
            recorded: request.wait() == v1::Wait::Recorded,
            carried,
            locks: request.carried.iter().flat_map(locks).collect(),
            not_carried: request
                .not_carried
                .chars()
                .filter(|it| !it.is_control())
                .take(REASON_MAX)
                .collect(),
            trace: TraceParent::sampled(&request.trace_parent),
        })
    }

    /// Adjusts the error `IdInUse`. If a participant was replaced, its name now belongs to another
    /// participant, so a repetition of the same request has other content. The transaction with this id may
    /// then be this very request, so the error must not say "not applied".
    pub(super) fn in_use(&self, directory: &Directory, failure: ApiError) -> ApiError {
        let replaced = |(name, _): &(String, Payload)| directory.was_replaced(name);
        if failure.code == Code::IdInUse && self.parts.iter().any(replaced) {
            return failure.with_applied(Applied::Unknown);
        }
        failure
    }

    /// Looks up the participants by name. `None` if there are none.
    pub(super) fn resolve(&self, directory: &Directory) -> Result<Option<Resolved>, ApiError> {
        if self.parts.is_empty() {
            return Ok(None);
        }
        if let Some((voters, is_proved)) = self.carried {
            return self.resolve_carried(directory, voters, is_proved).map(Some);
        }
        let find = |(name, payload): &(String, Payload)| match directory.id(name) {
            Some(id) => {
                let kind = directory.kind(name).map_or("", |kind| &*kind.name);
                document::check(kind, payload).map_err(|error| {
                    ApiError::new(Code::Malformed, format!("{name:?}: {error}"))
                })?;
                Ok((id, payload.clone()))
            }
            // The lost cluster may have committed it, so the error must not say "not applied".
            None if directory.restored.covers(self.txn) => Err(ApiError::from(Code::IdExpired)),
            None => Err(ApiError::new(Code::UnknownParticipant, format!("{name:?}"))),
        };
        let parts = self.parts.iter().map(find).collect::<Result<Vec<_>, _>>()?;
        let terms = Terms::of(self.mode, &parts)
            .map_err(|error| ApiError::new(Code::Malformed, error.to_string()))?;
        let order = parts.iter().map(|(id, _)| *id).collect();
        let submission = Submission {
            txn: self.txn,
            terms,
            payloads: parts.into_iter().collect(),
            age: self.age,
        };
        Ok(Some(Resolved { submission, order }))
    }

    /// The work names its voters by their ids, so it belongs to those, even if another participant has a name by now.
    fn resolve_carried(
        &self,
        directory: &Directory,
        voters: Voters,
        is_proved: bool,
    ) -> Result<Resolved, ApiError> {
        let find = |(name, payload): &(String, Payload)| {
            let is_named =
                |id: &ParticipantId| directory.known_name(*id).is_some_and(|own| *own == **name);
            Some((voters.participants().find(is_named)?, payload.clone()))
        };
        let parts: Option<Vec<_>> = self.parts.iter().map(find).collect();
        let Some(parts) = parts.filter(|parts| parts.len() == voters.participants().count()) else {
            return Err(match directory.restored.covers(self.txn) {
                true => ApiError::from(Code::IdExpired),
                false => ApiError::new(
                    Code::Malformed,
                    "`carried.voters` are not the participants of `parts`",
                ),
            });
        };
        let submission = Submission {
            txn: self.txn,
            terms: voters.terms(),
            payloads: parts.iter().filter(|_| !is_proved).cloned().collect(),
            age: self.age,
        };
        let order = parts.iter().map(|(id, _)| *id).collect();
        Ok(Resolved { submission, order })
    }
}

/// Refuses an id whose timestamp is too far ahead of the cluster's time.
pub(super) fn check_not_ahead(
    txn: TxnId,
    config: &Config,
    clock: &ClusterClock,
) -> Result<(), ApiError> {
    let future = u64::try_from(config.future_max.as_millis()).unwrap_or(u64::MAX);
    let ahead = clock.ahead(txn);
    if ahead > future {
        let detail = format!("{ahead} ms ahead of the cluster's time; {future} ms are allowed");
        return Err(ApiError::new(Code::IdAhead, detail));
    }
    Ok(())
}

fn carried(votes: &v1::CarriedVotes, mode: Mode) -> Result<(Voters, bool), ApiError> {
    let detail = "`carried` needs three-phase mode, and the digits of one to three voters in ascending order";
    let voters = Voters::parse(&votes.voters).filter(|_| mode == Mode::ThreePhase);
    Ok((
        voters.ok_or_else(|| ApiError::new(Code::Malformed, detail))?,
        votes.proved,
    ))
}

/// What is no number is nobody's lock.
fn locks(votes: &v1::CarriedVotes) -> impl Iterator<Item = i64> {
    let named = votes.locks.split(',').take(VOTERS_MAX);
    named.filter_map(|lock| lock.parse().ok())
}

fn parts(parts: &[v1::Part], config: &Config) -> Result<Vec<(String, Payload)>, ApiError> {
    if parts.len() > config.participants_max {
        let detail = format!("more than {}", config.participants_max);
        return Err(ApiError::new(Code::TooManyParticipants, detail));
    }
    let mut names = BTreeSet::new();
    let check = |part: &v1::Part| {
        let name = part.participant.clone();
        if name.is_empty() {
            return Err(ApiError::new(
                Code::Malformed,
                "a part names no participant",
            ));
        }
        if !names.insert(name.clone()) {
            return Err(ApiError::new(Code::ParticipantTwice, format!("{name:?}")));
        }
        let (found, max) = (part.payload.len(), config.payload_max_bytes);
        if found > max {
            let detail = format!("{name:?}: {found} bytes; {max} are allowed");
            return Err(ApiError::new(Code::PayloadTooLarge, detail));
        }
        Ok((name, message::payload("part.payload", &part.payload)?))
    };
    parts.iter().map(check).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(name: &str, bytes: usize) -> v1::Part {
        v1::Part {
            participant: name.to_owned(),
            payload: vec![0; bytes].into(),
        }
    }

    fn check(parts: Vec<v1::Part>) -> Result<Checked, Code> {
        let config = Config {
            participants_max: 3,
            payload_max_bytes: 100,
            request_max_bytes: 250,
            ..Config::default()
        };
        let mut request = v1::CommitRequest {
            parts,
            ..v1::CommitRequest::default()
        };
        let checked = Checked::new(&mut request, &config, &ClusterClock::new());
        if let Ok(checked) = &checked {
            assert_eq!(
                request.txn,
                ids::txn_bytes(checked.txn),
                "the id goes with the request"
            );
        }
        checked.map_err(|failure| failure.code)
    }

    #[test]
    fn each_invalid_request_has_its_own_code() {
        assert!(check(vec![part("a", 1), part("b", 100)]).is_ok());
        let many = ["a", "b", "c", "d"].map(|name| part(name, 1)).to_vec();
        let wrong = [
            (vec![part("a", 1), part("a", 1)], Code::ParticipantTwice),
            (many, Code::TooManyParticipants),
            (vec![part("a", 101)], Code::PayloadTooLarge),
            (
                vec![part("a", 90), part("b", 90), part("c", 90)],
                Code::RequestTooLarge,
            ),
            (vec![part("", 1)], Code::Malformed),
        ];
        for (parts, code) in wrong {
            assert_eq!(check(parts).unwrap_err(), code);
        }
    }

    #[test]
    fn an_id_from_the_future_is_refused() {
        let (config, clock) = (Config::default(), ClusterClock::new());
        let at = |ahead| TxnId::at_millis(clock.millis() + ahead);
        assert!(check_not_ahead(at(0), &config, &clock).is_ok());
        assert_eq!(
            check_not_ahead(at(400_000), &config, &clock)
                .unwrap_err()
                .code,
            Code::IdAhead
        );
    }
}
