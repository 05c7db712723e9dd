//! Waits for the replica's own verdict on an installation.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use triumvir_client::Client;
use triumvir_wire::v1::StatusResponse;

use super::source::Source;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::Output;
use crate::view::plain;

/// How long a good verdict must last. The first answers after a reload are still about the old settings.
const STEADY: Duration = Duration::from_secs(5);
const ASK_EVERY: Duration = Duration::from_millis(250);

/// What a participant must show on this machine, unless it is drained.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Demand {
    Nothing,
    /// Its new settings are in effect.
    Reloaded,
    /// It also works with them.
    Working,
}

/// Waits until the replica is ready, or only lacks other machines to form a new cluster. Returns their addresses.
pub(super) async fn wait(
    source: &Source,
    demand: &impl Fn(&str) -> Demand,
    limit: Duration,
    output: &Output,
) -> Result<Vec<String>, Failure> {
    let client = source.client()?;
    let (began, mut good_since, mut said) = (Instant::now(), None, String::new());
    loop {
        let verdict = match triumvir_testkit::get(source.health, "/readyz").await {
            Ok(answer) if answer.status == 200 => check_settings(&client, source, demand)
                .await
                .map(|()| Vec::new()),
            Ok(answer) => missing_founders(&client, source).await.ok_or(answer.body),
            Err(_) => Err(format!("it does not answer at {}", source.health)),
        };
        match verdict {
            Ok(missing) => {
                if good_since.get_or_insert_with(Instant::now).elapsed() >= STEADY {
                    return Ok(missing);
                }
            }
            Err(why) if began.elapsed() >= limit => {
                let message = format!("the replica is not ready: {}", why.trim());
                return Err(Failure::new(Exit::Unreachable, message).next(
                    "do not go on with the next machine. Read `journalctl -u triumvir` and `triumvir cluster status`, \
                     and install corrected or earlier settings here",
                ));
            }
            Err(why) => {
                good_since = None;
                if began.elapsed() >= STEADY && why != said {
                    output.note(format!("waiting: {}", plain(why.trim())));
                    said = why;
                }
            }
        }
        tokio::time::sleep(ASK_EVERY).await;
    }
}

/// A replica stays ready with its former settings, and is ready before new participants have registered.
async fn check_settings(
    client: &Client,
    source: &Source,
    demand: &impl Fn(&str) -> Demand,
) -> Result<(), String> {
    let status = source
        .own_status(client)
        .await
        .ok_or("it does not tell its status")?;
    let problems = status.problems.iter().filter(|one| {
        one.replica == source.id
            && ["not-reloaded", "needs-restart"].contains(&one.problem.as_str())
    });
    let mut obstacles: Vec<_> = problems
        .map(|one| format!("{}: {}", one.problem, one.detail))
        .collect();
    // The status also has those that were removed from the file.
    let mut names = BTreeSet::from_iter(source.file.participants());
    names.extend(status.copies.iter().map(|one| one.name.as_str()));
    obstacles.extend(names.into_iter().filter_map(|name| {
        let why = obstacle(&status, source, name, demand(name))?;
        Some(format!("{name} {why}"))
    }));
    match obstacles.is_empty() {
        true => Ok(()),
        false => Err(obstacles.join("; ")),
    }
}

/// Why the participant `name` does not work on this machine as the new settings say.
fn obstacle(
    status: &StatusResponse,
    source: &Source,
    name: &str,
    demand: Demand,
) -> Option<String> {
    let named = || {
        status
            .participants
            .iter()
            .filter(|one| one.name == name && !one.removed && !one.replaced)
    };
    if demand == Demand::Nothing || named().any(|one| one.drained) {
        return None;
    }
    let copies = || status.copies.iter().filter(|one| one.name == name);
    let own = source.machine.address();
    if let Some(kept) = copies()
        .flat_map(|all| &all.not_reloaded)
        .find(|one| one.address == own)
    {
        return Some(format!("keeps its former settings: {}", kept.why));
    }
    if demand == Demand::Reloaded || !source.file.participants().contains(&name) {
        return None;
    }
    match copies()
        .flat_map(|all| &all.troubles)
        .find(|one| one.address == own)
    {
        Some(trouble) => Some(format!("does not work on this machine: {}", trouble.why)),
        None => (!named().any(|one| one.session)).then(|| "is not up".to_owned()),
    }
}

/// The machines that do not answer, if there are some, this replica does answer, and none knows a formed cluster.
async fn missing_founders(client: &Client, source: &Source) -> Option<Vec<String>> {
    let mut missing = source.file.machines.clone();
    for status in client
        .status()
        .await
        .into_iter()
        .filter_map(|one| one.status.ok())
    {
        if !status.members.is_empty() {
            return None;
        }
        missing.remove(&status.replica);
    }
    let is_waiting = !missing.is_empty() && !missing.contains_key(&source.id);
    is_waiting.then(|| missing.into_values().map(|one| one.address()).collect())
}
