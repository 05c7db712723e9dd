//! The run's own data at the participants. A run touches nothing else: all its keys begin with `triumvir-chaos/RUN/`, and
//! in a database all its rows are in the table `triumvir_chaos_RUN`, or have an id that begins with `RUN/`.

mod key_value;
mod other;
mod table;

use std::collections::{BTreeMap, BTreeSet};

use triumvir_client::{Client, CommitError, Committed, Part, Transaction, TxnId, draw_txn};
use triumvir_terminal::exit::Exit;
use triumvir_terminal::failure::Failure;

use crate::history::{Answer, Contents, Kind, Numbers, Step, Value};
use crate::session::Session;
use crate::target::{Participant, Target};
use key_value::KeyValues;
pub(crate) use other::{Other, parse as other};
use table::{Dialect, Table};

/// How often the creation and the removal of the data are repeated after a conflict or a fault.
const ATTEMPTS_MAX: u32 = 10;

/// The run's data at all participants.
#[derive(Debug)]
pub(crate) struct Store {
    client: Client,
    places: BTreeMap<String, Place>,
}

/// The run's data at one participant.
#[derive(Debug)]
enum Place {
    KeyValue(KeyValues),
    Table(Table),
    /// It has no data, only the ids of transactions.
    Other(Other),
}

impl Store {
    /// The data of the run with this name.
    pub(crate) fn new(target: &Target, run: &str) -> Self {
        let place = |participant: &Participant| {
            let (name, address) = (&participant.name, &participant.address);
            let place = match (&participant.other, participant.kind) {
                (Some(other), _) => Place::Other(other.clone()),
                (None, Kind::Postgres) => Place::Table(Table::new(name, run, Dialect::Postgres)),
                (None, Kind::Mariadb) => Place::Table(Table::new(name, run, Dialect::Mariadb)),
                (None, Kind::KeyValue | Kind::Other) => {
                    Place::KeyValue(KeyValues::new(&target.client, address, run))
                }
            };
            (name.clone(), place)
        };
        Self {
            client: target.client.clone(),
            places: target.participants.iter().map(place).collect(),
        }
    }

    /// Creates the tables and the numbers.
    ///
    /// # Errors
    ///
    /// A participant refuses, for example because its user may not create tables.
    pub(crate) async fn create(&self, numbers: &BTreeMap<String, Numbers>) -> Result<(), Failure> {
        let nothing = Numbers::new();
        let part = |name: &String, place: &Place| {
            let numbers = numbers.get(name).unwrap_or(&nothing);
            match place {
                Place::KeyValue(keys) => Some(keys.create(numbers)),
                Place::Table(table) => Some(table.create(numbers)),
                Place::Other(_) => None,
            }
        };
        let advice = self.places.values().find_map(|place| match place {
            Place::Table(table) => table.advice(),
            Place::KeyValue(_) | Place::Other(_) => None,
        });
        let advice = advice.unwrap_or_else(|| {
            "the run needs a participant that accepts new keys, or a new table".to_owned()
        });
        self.everywhere(part).await.map_err(|error| {
            Failure::new(
                Exit::Refused,
                format!("cannot create the data of the run: {error}"),
            )
            .next(advice)
        })
    }

    /// Creates empty lists with these keys at each participant.
    pub(crate) async fn create_lists(&self, keys: &[String]) -> Result<(), CommitError> {
        let part = |_: &String, place: &Place| match place {
            Place::KeyValue(own) => Some(own.create_lists(keys)),
            Place::Table(table) => Some(table.create_lists(keys)),
            Place::Other(_) => None,
        };
        self.everywhere(part).await
    }

    /// Removes everything.
    ///
    /// # Errors
    ///
    /// A participant does not answer, or refuses. The message says what is left.
    pub(crate) async fn remove(&self) -> Result<(), Failure> {
        for (name, place) in &self.places {
            let removed = match place {
                Place::KeyValue(keys) => self.remove_keys(name, keys).await,
                Place::Table(table) => {
                    let remove = || self.client.transaction().at(name, table.remove());
                    repeat(remove).await.map_err(|error| error.to_string())
                }
                // The ids of transactions remain.
                Place::Other(_) => Ok(()),
            };
            removed.map_err(|error| {
                let left = match place {
                    Place::KeyValue(keys) => format!("the keys that begin with {}", keys.prefix()),
                    Place::Table(table) => table.describe(),
                    Place::Other(_) => "the ids of transactions".to_owned(),
                };
                Failure::new(
                    Exit::Internal,
                    format!("cannot remove {left} at {name}: {error}"),
                )
                .next("remove them yourself")
            })?;
        }
        Ok(())
    }

    async fn remove_keys(&self, name: &str, keys: &KeyValues) -> Result<(), String> {
        loop {
            let batch = keys.deletions().await.map_err(|error| error.to_string())?;
            if batch.is_empty() {
                return Ok(());
            }
            let delete = || self.client.transaction().at(name, batch.clone());
            repeat(delete).await.map_err(|error| error.to_string())?;
        }
    }

    /// Commits `steps`. At each participant where they write, the transaction leaves its mark.
    /// `None` if nothing was sent, because a participant could not be read before.
    pub(crate) async fn commit(&self, txn: TxnId, steps: &[Step]) -> Option<Answer> {
        let mut transaction = self.client.transaction().fresh_id(txn);
        let mut parts = Vec::new();
        for (name, place) in &self.places {
            let own: Vec<&Step> = steps.iter().filter(|step| step.at == *name).collect();
            if own.is_empty() {
                continue;
            }
            let mark = own.iter().any(|step| step.action.writes());
            let mark = mark.then(|| txn.to_string());
            let (part, before) = match place {
                Place::KeyValue(keys) => keys.part(&own, mark.as_deref()).await.ok()?,
                Place::Table(table) => (table.part(&own, mark.as_deref()), Vec::new()),
                Place::Other(other) => (other.part(&txn.to_string()), Vec::new()),
            };
            transaction = transaction.at(name, part);
            parts.push((name, place, own, before));
        }
        Some(match transaction.commit().await {
            Ok(committed) => {
                let mut values = BTreeMap::new();
                for (name, place, own, before) in parts {
                    let seen = place.values(name, &own, before, &committed);
                    values.extend(own.into_iter().zip(seen));
                }
                let value = |step: &Step| values.remove(step).flatten();
                Answer::Committed(steps.iter().map(value).collect())
            }
            Err(error) => failed(error),
        })
    }

    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    /// Begins a branch with the statements `first`, and does its `steps`, on a connection to the database `at`.
    pub(crate) async fn work(
        &self,
        at: &str,
        session: &mut Session,
        first: &[String],
        txn: TxnId,
        steps: &[&Step],
    ) -> Result<Vec<Option<Value>>, String> {
        match &self.places[at] {
            Place::Table(table) => table.work(session, first, txn, steps).await,
            Place::KeyValue(_) | Place::Other(_) => Err(format!("{at} is no database")),
        }
    }

    /// The part that appends to a list, which need not exist.
    pub(crate) async fn append(&self, at: &str, key: &str, element: u64) -> anyhow::Result<Part> {
        match &self.places[at] {
            Place::KeyValue(keys) => Ok(keys.append(key, element).await?),
            Place::Table(table) => Ok(table.append(key, element)),
            Place::Other(_) => anyhow::bail!("{at} has no lists"),
        }
    }

    /// Reads a list. One that does not exist is empty.
    pub(crate) async fn list(&self, at: &str, key: &str) -> anyhow::Result<Vec<u64>> {
        match &self.places[at] {
            Place::KeyValue(keys) => Ok(keys.list(key).await?),
            Place::Table(table) => table.list(&self.client, key).await,
            Place::Other(_) => anyhow::bail!("{at} has no lists"),
        }
    }

    /// Everything that the run has stored at each participant.
    ///
    /// # Errors
    ///
    /// A participant does not answer.
    pub(crate) async fn contents(&self) -> Result<Vec<Contents>, Failure> {
        let mut all = Vec::new();
        for (name, place) in &self.places {
            let mut contents = Contents {
                participant: name.clone(),
                ..Contents::default()
            };
            match place {
                Place::KeyValue(keys) => keys.read(&mut contents).await?,
                Place::Table(table) => table.read(&self.client, &mut contents).await?,
                Place::Other(other) => other.read(&mut contents).await?,
            }
            all.push(contents);
        }
        Ok(all)
    }

    /// Runs one transaction at all participants.
    async fn everywhere(
        &self,
        part: impl Fn(&String, &Place) -> Option<Part>,
    ) -> Result<(), CommitError> {
        let transaction = || {
            let parts = self.places.iter();
            let parts = parts.filter_map(|(name, place)| Some((name, part(name, place)?)));
            parts.fold(self.client.transaction(), |transaction, (name, part)| {
                transaction.at(name, part)
            })
        };
        repeat(transaction).await
    }
}

impl Place {
    /// The value that each step has read or written.
    fn values(
        &self,
        name: &str,
        steps: &[&Step],
        before: Vec<Vec<u64>>,
        committed: &Committed,
    ) -> Vec<Option<Value>> {
        match self {
            Self::KeyValue(_) => key_value::values(name, steps, before, committed),
            Self::Table(table) => table.values(steps, committed),
            Self::Other(_) => vec![None; steps.len()],
        }
    }
}

/// What a client knows after this error.
pub(crate) fn failed(error: CommitError) -> Answer {
    match error {
        CommitError::Aborted { cause, .. } => Answer::Aborted(cause.to_string()),
        CommitError::Refused(failure) => Answer::Refused(failure.to_string()),
        CommitError::Unknown { last, .. } => Answer::Unknown(last.to_string()),
        CommitError::EndedOtherwise { .. } => Answer::Unknown(error.to_string()),
    }
}

/// Commits a transaction. Repeats it under the same id while its outcome is unknown, and under a new
/// id after a conflict.
async fn repeat(transaction: impl Fn() -> Transaction) -> Result<(), CommitError> {
    let mut txn = draw_txn();
    for attempt in 1.. {
        match transaction().id(txn).commit().await {
            Ok(_) => break,
            Err(CommitError::Unknown { .. }) if attempt < ATTEMPTS_MAX => {}
            Err(error) if error.is_retryable() && attempt < ATTEMPTS_MAX => txn = draw_txn(),
            Err(error) => return Err(error),
        }
        tokio::time::sleep(std::time::Duration::from_millis(200)).await;
    }
    Ok(())
}

/// The text of a list. Every element ends with a comma.
fn list_text(elements: &[u64]) -> String {
    elements
        .iter()
        .map(|element| format!("{element},"))
        .collect()
}

/// The list with this text. `None` if it is not valid.
fn list(text: &str) -> Option<Vec<u64>> {
    let elements = text.split_terminator(',');
    elements.map(|element| element.parse().ok()).collect()
}

/// Sorts a row into the contents: a mark, a list or a number.
fn enter(contents: &mut Contents, marks: &mut BTreeSet<String>, key: &str, value: Option<Value>) {
    match (key.strip_prefix("txn/"), value) {
        (Some(txn), _) => {
            marks.insert(txn.to_owned());
        }
        (None, Some(Value::Number(number))) => {
            contents.numbers.insert(key.to_owned(), number);
        }
        (None, Some(Value::List(elements))) => {
            contents.lists.insert(key.to_owned(), elements);
        }
        (None, None) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_is_read_from_its_text() {
        for elements in [vec![], vec![7], vec![7, 8, 9]] {
            assert_eq!(list(&list_text(&elements)), Some(elements));
        }
        assert_eq!(list("7,x,"), None);
    }
}
