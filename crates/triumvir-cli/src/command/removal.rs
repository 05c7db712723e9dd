//! `triumvir participant remove`: removes a participant that never comes back. Without `--force` it
//! only shows how many transactions wait for the participant.

use std::process::ExitCode;

use serde::Serialize;
use triumvir_client::{Applied, ParticipantRef, RemoveParticipantResponse};

use crate::exit::Exit;
use crate::failure::Failure;
use crate::globals::Globals;
use crate::output::Output;
use crate::view;

pub(crate) const HELP: &str = "\
Use this for a participant whose data is lost, or that you have shut down for good. If
you can start it again, do that instead.

Without --force this command only shows how many transactions wait for the participant,
and exits with status 2. With --force:
  - Transactions no longer wait for the participant. Transactions that still need its vote
    are aborted.
  - Work that the participant has prepared is not finished by the cluster. It may end
    differently from the rest of its transaction.
  - The participant's data directory can never be used again (TV0046).
  - A new participant with an empty data directory can use the name.

Use the name, or the id that `triumvir cluster status` shows, such as p3. You need not
remove a participant that you replace with --replace-lost-folder.

Examples:
  triumvir participant remove stock
  triumvir participant remove stock --force
  triumvir participant remove p3 --force --output json";

/// Arguments of `triumvir participant remove`.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The participant's name, or its id such as p3
    #[arg(value_name = "NAME|ID")]
    participant: String,
    /// Remove the participant. Without this option nothing is changed
    #[arg(long)]
    force: bool,
}

/// The participant, and how many transactions wait for it.
#[derive(Debug, Serialize)]
struct RemovalView {
    participant: u32,
    name: String,
    /// Whether the participant is removed.
    removed: bool,
    /// The number of committed transactions whose outcome the participant has not confirmed.
    records: u64,
    /// The age of the oldest of these transactions.
    oldest_millis: Option<u64>,
    /// Whether the participant is connected to the leader.
    session: bool,
}

/// Shows how many transactions wait for a participant. With `--force`, removes the participant.
///
/// # Errors
///
/// `--force` is missing; there is no such participant, or no leader.
pub(crate) async fn run(
    args: &Args,
    globals: &Globals,
    output: &Output,
) -> anyhow::Result<ExitCode> {
    let client = super::client(globals)?;
    let plan = client.removal(participant_ref(&args.participant)).await;
    let plan = plan.map_err(Failure::from)?;
    if plan.removed || !args.force {
        let view = RemovalView::from(plan);
        output.show(&view, || view.text())?;
        return match view.removed {
            true => Ok(Exit::Ok.into()),
            false => Err(view.refusal().into()),
        };
    }
    // Uses the id: if the call is repeated, the name may belong to a new participant.
    let removed = client.remove_participant(plan.participant).await;
    let removed = removed.map_err(|failure| {
        let unknown = failure.applied == Applied::Unknown;
        let failure = Failure::from(failure);
        match unknown {
            true => failure.next("retry the command: that is safe"),
            false => failure,
        }
    })?;
    let view = RemovalView::from(removed);
    output.show(&view, || view.text())?;
    Ok(Exit::Ok.into())
}

/// Parses the argument: `p` and digits are an id, anything else is a name.
fn participant_ref(word: &str) -> ParticipantRef {
    let id = word.strip_prefix('p').filter(|digits| {
        let digit = |c: char| c.is_ascii_digit();
        !digits.is_empty() && digits.chars().all(digit)
    });
    match id.and_then(|digits| digits.parse().ok()) {
        Some(id) => ParticipantRef::Id(id),
        None => ParticipantRef::Name(word.to_owned()),
    }
}

impl From<RemoveParticipantResponse> for RemovalView {
    fn from(wire: RemoveParticipantResponse) -> Self {
        Self {
            participant: wire.participant,
            name: wire.name,
            removed: wire.removed,
            records: wire.records,
            oldest_millis: wire.oldest_millis,
            session: wire.session,
        }
    }
}

impl RemovalView {
    fn who(&self) -> String {
        format!("{} (p{})", self.name, self.participant)
    }

    fn text(&self) -> String {
        let who = self.who();
        let age = self.oldest_millis.map(view::millis);
        let oldest = age.map_or_else(String::new, |age| format!("; the oldest is {age} old"));
        let count = match self.records {
            0 => "no transaction".to_owned(),
            1 => "1 transaction".to_owned(),
            count => format!("{count} transactions"),
        };
        if self.removed {
            return format!("{who} is removed; {count} waited for it{oldest}");
        }
        let state = if self.session {
            "connected"
        } else {
            "not connected"
        };
        let verb = if self.records > 1 { "wait" } else { "waits" };
        format!("{who} is {state}; {count} {verb} for it{oldest}")
    }

    fn refusal(&self) -> Failure {
        let message = format!("{} was not removed: --force is missing", self.who());
        let next = if self.session {
            "the participant is running. To remove it for good, stop it and retry the command with \
             --force"
        } else {
            "start the participant if you can. Only if it never comes back, retry the command with \
             --force (see `triumvir participant remove --help`)"
        };
        Failure::usage(message).next(next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(removed: bool, records: u64) -> RemovalView {
        RemovalView {
            participant: 3,
            name: "stock".to_owned(),
            removed,
            records,
            oldest_millis: (records > 0).then_some(185_000),
            session: false,
        }
    }

    #[test]
    fn p_and_digits_are_an_id_and_anything_else_is_a_name() {
        assert_eq!(participant_ref("p3"), ParticipantRef::Id(3));
        for name in ["stock", "p", "p3a", "3", "p99999999999"] {
            assert_eq!(participant_ref(name), ParticipantRef::Name(name.to_owned()));
        }
    }

    #[test]
    fn the_text_has_the_number_and_the_age_of_waiting_transactions() {
        assert_eq!(
            view(false, 2).text(),
            "stock (p3) is not connected; 2 transactions wait for it; the oldest is 3 min 5 s old"
        );
        assert_eq!(
            view(true, 1).text(),
            "stock (p3) is removed; 1 transaction waited for it; the oldest is 3 min 5 s old"
        );
        assert_eq!(
            view(true, 0).text(),
            "stock (p3) is removed; no transaction waited for it"
        );
    }

    #[test]
    fn without_force_nothing_is_done() {
        let failure = view(false, 1).refusal();
        assert_eq!(failure.exit, Exit::Usage);
        assert!(failure.next.is_some_and(|next| next.contains("--force")));
    }
}
