//! Holds: for a moment the leader decides no commit at some participants, so that their caller can take snapshots that
//! show the same transactions.
//!
//! Only the PreCommit records wait. To the coordinator, this is a slow log. Do-commit messages must not wait:
//! participants finish what is pre-committed without the leader, too.

use std::collections::VecDeque;

use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until};
use triumvir_protocol::{Horizon, ParticipantId, Registration};
use triumvir_transport::Origin;
use triumvir_wire::{ApiError, Code};

use crate::observe::metrics;
use crate::owner::context::Context;
use crate::state::input::HoldCall;

/// After a hold, commits flow for this multiple of its length: holds cost at most a tenth of the time.
const REST: u32 = 9;

/// How many callers may wait for the holds before theirs.
const WAITING_MAX: usize = 100;

/// The holds of one leadership. The next leader knows nothing of them.
#[derive(Default)]
pub(crate) struct Holds {
    current: Option<Hold>,
    waiting: VecDeque<HoldCall>,
    /// When the next hold may begin.
    rest_until: Option<Instant>,
}

struct Hold {
    id: u128,
    /// The names that the caller has given, in their order.
    names: Vec<String>,
    participants: Vec<ParticipantId>,
    since: Instant,
    until: Instant,
    /// Batches with lower numbers were proposed before the hold.
    batch: u64,
    /// The caller that waits until readers see every earlier commit.
    reply: Option<oneshot::Sender<Result<(), ApiError>>>,
}

/// Why readers do not see every earlier commit yet.
struct Obstacle {
    /// Whether waiting does not help.
    lasts: bool,
    what: String,
}

impl Holds {
    /// Waits until the current hold is over, or until the next one may begin.
    pub(crate) async fn next(&self) {
        let next = match &self.current {
            Some(hold) => Some(hold.until),
            None if self.waiting.is_empty() => None,
            None => Some(self.rest_until.unwrap_or_else(Instant::now)),
        };
        match next {
            Some(at) => sleep_until(at).await,
            None => std::future::pending().await,
        }
    }

    /// Whether commits are held back now.
    pub(crate) fn stands(&self) -> bool {
        self.current.is_some()
    }

    /// Drops all callers. A dropped reply channel means that this replica no longer leads.
    pub(crate) fn drop_calls(&mut self) {
        self.current = None;
        self.waiting.clear();
    }

    pub(crate) fn on_call(&mut self, cx: &mut Context<'_>, call: HoldCall) {
        // A dropped `reply` tells the caller that this replica does not lead.
        if !cx.leads() {
            return;
        }
        let refusal = if cx.config.hold_max.is_zero() {
            ApiError::new(Code::CannotHold, "the replicas run with --hold-max 0s")
        } else if cx.shutdown.is_draining() {
            ApiError::from(Code::Draining)
        } else if cx.decisions.past().bound != Horizon::default() {
            // They do so among themselves, and this leader does not see when.
            let what = "participants may still end transactions from before the cluster was restored, until `triumvir \
                        backup close`";
            ApiError::new(Code::CannotHold, what)
        } else if let Err(unknown) = check_names(cx, &call.participants) {
            // Without waiting for the holds before it.
            unknown
        } else if self.waiting.len() >= WAITING_MAX {
            ApiError::new(Code::CannotHold, "too many callers wait for this")
        } else {
            match &mut self.current {
                // The call is repeated.
                Some(hold) if hold.id == call.id && hold.names == call.participants => {
                    hold.reply = Some(call.reply)
                }
                _ => self.waiting.push_back(call),
            }
            return self.advance(cx);
        };
        let _ = call.reply.send(Err(refusal));
    }

    /// The caller ends its hold. Returns whether it stood until now. A hold that it could not have taken is not its own.
    pub(crate) fn on_end(&mut self, cx: &mut Context<'_>, id: u128, origin: &Origin) -> bool {
        let caller = origin.identity();
        let may_use = |name: &String| caller.iter().all(|one| one.check_use(name).is_ok());
        let is_own = |hold: &mut Hold| hold.id == id && hold.names.iter().all(may_use);
        let Some(hold) = self.current.take_if(is_own) else {
            return false;
        };
        let stood = hold.reply.is_none() && Instant::now() < hold.until;
        self.release(cx, &hold);
        stood
    }

    /// Answers the caller of the current hold, ends the hold, or begins the next one, if it is time.
    pub(crate) fn advance(&mut self, cx: &mut Context<'_>) {
        if let Some(mut hold) = self.current.take() {
            match still_stands(cx, &mut hold) {
                true => self.current = Some(hold),
                false => self.release(cx, &hold),
            }
        }
        let may_begin = |holds: &Holds| {
            holds.current.is_none() && holds.rest_until.is_none_or(|until| until <= Instant::now())
        };
        while may_begin(self)
            && let Some(call) = self.waiting.pop_front()
        {
            self.begin(cx, call);
        }
    }

    fn begin(&mut self, cx: &mut Context<'_>, call: HoldCall) {
        if call.reply.is_closed() {
            return;
        }
        let participants = match participants_to_hold(cx, &call.participants) {
            Ok(participants) => participants,
            Err(refusal) => return drop(call.reply.send(Err(refusal))),
        };
        let since = Instant::now();
        self.current = Some(Hold {
            id: call.id,
            names: call.participants,
            since,
            until: since + call.at_most.min(cx.config.hold_max),
            batch: cx.proposals.hold(participants.clone()),
            participants,
            reply: Some(call.reply),
        });
    }

    fn release(&mut self, cx: &mut Context<'_>, hold: &Hold) {
        let took = hold.since.elapsed();
        tracing::debug!(?took, "commits were held back");
        metrics::hold(took);
        self.rest_until = Some(Instant::now() + took * REST);
        cx.proposals.release();
    }
}

fn check_names(cx: &Context<'_>, names: &[String]) -> Result<(), ApiError> {
    let known = cx.decisions.participants();
    let is_current = |name: &&String| {
        let mut own = known.values().filter(|own| *own.name == ***name);
        own.any(Registration::is_current)
    };
    match names.iter().find(|name| !is_current(name)) {
        Some(name) => Err(ApiError::new(Code::UnknownParticipant, format!("{name:?}"))),
        None => Ok(()),
    }
}

/// The participants with these names. A former one whose folder was lost is among them until its commits are in
/// the database, which it shares with its successor.
fn participants_to_hold(
    cx: &Context<'_>,
    names: &[String],
) -> Result<Vec<ParticipantId>, ApiError> {
    check_names(cx, names)?;
    let known = cx.decisions.participants();
    let named = |own: &Registration| names.iter().any(|name| **name == *own.name);
    let participants = known.iter().filter(|(_, own)| !own.removed && named(own));
    let participants: Vec<_> = participants.map(|(id, _)| *id).collect();
    match obstacle(cx, &participants) {
        Some(Obstacle { lasts: true, what }) => Err(ApiError::new(Code::CannotHold, what)),
        _ => Ok(participants),
    }
}

/// Answers the caller if readers see every earlier commit, or if that takes too long. Returns whether the hold
/// still stands.
fn still_stands(cx: &Context<'_>, hold: &mut Hold) -> bool {
    let is_over = Instant::now() >= hold.until;
    let Some(reply) = hold.reply.take() else {
        return !is_over;
    };
    let obstacle = match cx.proposals.are_applied(hold.batch) {
        true => obstacle(cx, &hold.participants),
        false => Some(Obstacle {
            lasts: false,
            what: "the replicas have not stored all commits".to_owned(),
        }),
    };
    #[cfg(feature = "failpoints")]
    let obstacle = obstacle.filter(|_| !crate::failpoint::skips("leader::wait-until-quiet"));
    match obstacle {
        None => reply.send(Ok(())).is_ok(),
        Some(obstacle) if obstacle.lasts || is_over => {
            let _ = reply.send(Err(ApiError::new(Code::CannotHold, obstacle.what)));
            false
        }
        Some(_) => {
            let is_awaited = !reply.is_closed();
            hold.reply = Some(reply);
            is_awaited
        }
    }
}

/// What the first of these participants that has not confirmed all its commits waits for.
fn obstacle(cx: &Context<'_>, participants: &[ParticipantId]) -> Option<Obstacle> {
    let unconfirmed = cx.coordinator?.unconfirmed();
    let behind = participants
        .iter()
        .filter(|id| unconfirmed.contains_key(id));
    let (id, trouble) = behind
        .map(|id| (*id, cx.sessions.trouble(*id)))
        .max_by_key(|(_, trouble)| trouble.is_some())?;
    let name = cx.directory.name(id);
    let what = match trouble {
        Some((_, why)) => format!("{name} has not applied all commits: {why}"),
        None => format!(
            "{name} has not applied all commits in time. `triumvir participant orphans {name}` shows what they wait for"
        ),
    };
    Some(Obstacle {
        lasts: trouble.is_some(),
        what,
    })
}
