//! Checks all hosted participants at the same time.

use std::collections::BTreeMap;

use futures::future::join_all;
use triumvir_adapter::needs::Lack;
use triumvir_outbox::Destination;

use super::present::Present;
use super::report::{Check, lack};
use super::{certificate, database, network};
use crate::command::participant::reload::Recipe;
use crate::failure::Failure;

type Recipes = BTreeMap<String, Result<Recipe, Failure>>;

/// The servers of the `tolerated` participants, and of drained ones, need not work.
pub(super) async fn check(
    recipes: &Recipes,
    present: &Present,
    running: bool,
    tolerated: &[String],
) -> Vec<Check> {
    let checks = recipes.iter().map(async |(name, recipe)| {
        let subject = format!("participant {name}");
        let recipe = match recipe {
            Ok(recipe) => recipe,
            Err(failure) => {
                return Check::new(subject, "its settings are wrong").with([lack(failure.clone())]);
            }
        };
        let shared = checked_with(recipe, recipes).filter(|other| *other != name);
        let summary = match shared {
            Some(other) => format!("its journal is checked with {other}"),
            None if !recipe.has_work => "its journal has a database of its own".to_owned(),
            None if recipe.around.outbox.is_empty() => "a database".to_owned(),
            None => "a database with an outbox".to_owned(),
        };
        let database = async {
            match shared {
                Some(_) => Vec::new(),
                None => database::lacks(recipe.clone()).await,
            }
        };
        let (store, receivers, database, journal) = tokio::join!(
            recipe.around.host.check_store(),
            present.receivers(name, recipe),
            database,
            present.journal(name, recipe)
        );
        let store = store.err().map(|why| {
            Lack::new(format!("cannot use the broker or service: {why}")).next(format!(
                "check that it runs, and the URL and the login in [participant.{name}]"
            ))
        });
        let unknown = not_hosted(recipe, recipes).filter_map(|name| present.destination(name));
        let outside = unknown
            .chain(present.dropped(name, recipe))
            .chain(store)
            .chain(receivers)
            .chain(database);
        let is_tolerated = tolerated.contains(name) || present.is_drained(name);
        Check::new(subject, summary)
            .with(own(recipe, running))
            .with(outside.map(|lack| lack.tolerated_if(is_tolerated)))
            .with(journal.filter(|_| !present.is_drained(name)))
    });
    let mut checks = join_all(checks).await;
    let gone = present.in_use().into_iter();
    checks.extend(
        gone.filter(|name| !recipes.contains_key(*name))
            .map(removed),
    );
    checks
}

fn removed(name: &str) -> Check {
    let lack = Lack::new("it is in use, and the settings no longer have it").next(format!(
        "put its table back. To remove it, first run `triumvir participant drain {name}`"
    ));
    Check::new(format!("participant {name}"), "removed").with([lack])
}

/// The participant whose check covers the journal of `recipe`, so that no statement is printed twice.
fn checked_with<'a>(recipe: &Recipe, recipes: &'a Recipes) -> Option<&'a String> {
    let all = recipes
        .iter()
        .filter_map(|(name, other)| Some((name, other.as_ref().ok()?)));
    let same = all.filter(|(_, other)| !recipe.has_work && other.url == recipe.url);
    same.min_by_key(|(_, other)| !other.has_work)
        .map(|(name, _)| name)
}

/// The participant's settings, and its port and certificate unless it uses those of the replica.
fn own(recipe: &Recipe, running: bool) -> Vec<Lack> {
    let config = &recipe.around.settings.participant;
    let mut found = Vec::from_iter(recipe.check_settings().err().map(Lack::new));
    if config.guest().is_none() {
        found.extend(certificate(config.credentials()).lacks);
        found.extend(network::bind("port", config.listen, running).err());
    }
    found
}

/// The destinations of the outbox that run apart, or are misspelt.
fn not_hosted<'a>(recipe: &'a Recipe, recipes: &'a Recipes) -> impl Iterator<Item = &'a String> {
    recipe.around.outbox.destinations.iter().filter(|name| {
        name.parse()
            .is_ok_and(|to: Destination| to.saga().is_none())
            && !recipes.contains_key(*name)
    })
}
