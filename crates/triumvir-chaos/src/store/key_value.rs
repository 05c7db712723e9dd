//! The run's data in a key-value participant.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::{StreamExt as _, TryStreamExt as _};
use parking_lot::Mutex;
use triumvir_client::{
    Client, Committed, KvReader, Operation, Part, add, delete, expect, expect_absent, get, put,
};
use triumvir_terminal::failure::Failure;

use super::{enter, list, list_text};
use crate::history::{Action, Contents, Numbers, Step, Value};
use crate::target::Address;

/// How many keys one transaction deletes. A part has at most 1,024 operations.
const DELETIONS: usize = 1000;

/// The run's keys at one participant.
#[derive(Debug)]
pub(super) struct KeyValues {
    prefix: String,
    client: Client,
    address: Address,
    /// The reader for the address at which the participant was last read.
    reader: Mutex<Option<(String, Arc<KvReader>)>>,
}

impl KeyValues {
    pub(super) fn new(client: &Client, address: &Address, run: &str) -> Self {
        Self {
            prefix: format!("triumvir-chaos/{run}/"),
            client: client.clone(),
            address: address.clone(),
            reader: Mutex::default(),
        }
    }

    fn reader(&self) -> Result<Arc<KvReader>, Failure> {
        let now = self.address.get();
        let mut last = self.reader.lock();
        if let Some((address, reader)) = &*last
            && *address == now
        {
            return Ok(reader.clone());
        }
        let reader = Arc::new(self.client.kv(&now)?);
        *last = Some((now, reader.clone()));
        Ok(reader)
    }

    /// All keys of the run begin with this.
    pub(super) fn prefix(&self) -> &str {
        &self.prefix
    }

    fn key(&self, key: &str) -> String {
        format!("{}{key}", self.prefix)
    }

    pub(super) fn create(&self, numbers: &Numbers) -> Part {
        let put = |(key, number): (&String, &i64)| put(self.key(key), *number);
        Part::Operations(numbers.iter().map(put).collect())
    }

    pub(super) fn create_lists(&self, keys: &[String]) -> Part {
        let put = |key: &String| put(self.key(key), "");
        Part::Operations(keys.iter().map(put).collect())
    }

    /// The operations for `steps`, and for each append the list before it. The store cannot append, so
    /// this reads the list, and the operations expect it to be the same.
    pub(super) async fn part(
        &self,
        steps: &[&Step],
        mark: Option<&str>,
    ) -> Result<(Part, Vec<Vec<u64>>), Failure> {
        let appends = |step: &&&Step| matches!(step.action, Action::Append(_));
        let keys = steps.iter().filter(appends).map(|step| self.key(&step.key));
        let keys: Vec<_> = keys.collect();
        let mut before = Vec::new();
        if !keys.is_empty() {
            for value in self.reader()?.get(&keys).await? {
                let text = value.as_ref().and_then(|value| value.as_str());
                before.push(text.and_then(list).unwrap_or_default());
            }
        }
        let mut lists = before.iter();
        let mut operations: Vec<Operation> = Vec::new();
        for step in steps {
            let key = self.key(&step.key);
            match step.action {
                Action::Read | Action::ReadList => operations.push(get(key)),
                Action::Add(delta) => operations.push(add(key, delta).min(0).into()),
                Action::Append(element) => {
                    let before = list_text(lists.next().map_or(&[], Vec::as_slice));
                    operations.push(expect(&key, before.as_str()));
                    operations.push(put(key, format!("{before}{element},")));
                }
                Action::Mark => {}
            }
        }
        operations.extend(mark.map(|txn| put(self.key(&format!("txn/{txn}")), 1_i64)));
        Ok((Part::Operations(operations), before))
    }

    /// Appends to a list that is absent while it is empty.
    pub(super) async fn append(&self, key: &str, element: u64) -> Result<Part, Failure> {
        let (before, key) = (list_text(&self.list(key).await?), self.key(key));
        let unchanged = match before.as_str() {
            "" => expect_absent(&key),
            text => expect(&key, text),
        };
        Ok(vec![unchanged, put(key, format!("{before}{element},"))].into())
    }

    pub(super) async fn list(&self, key: &str) -> Result<Vec<u64>, Failure> {
        let value = self.reader()?.get(&[self.key(key)]).await?.pop().flatten();
        Ok(value
            .and_then(|value| list(value.as_str()?))
            .unwrap_or_default())
    }

    /// Reads everything that the run has stored.
    pub(super) async fn read(&self, contents: &mut Contents) -> Result<(), Failure> {
        let mut marks = BTreeSet::new();
        let reader = self.reader()?;
        let mut entries = reader.scan(&self.prefix);
        while let Some(entry) = entries.try_next().await? {
            let key = String::from_utf8_lossy(&entry.key);
            let value = match entry.value.as_str() {
                Some(text) => list(text).map(Value::List),
                None => entry.value.as_integer().map(Value::Number),
            };
            let key = key.strip_prefix(&self.prefix).unwrap_or(&key);
            enter(contents, &mut marks, key, value);
        }
        contents.marks = marks.into_iter().collect();
        Ok(())
    }

    /// The operations that delete the next keys. Empty if there are none.
    pub(super) async fn deletions(&self) -> Result<Vec<Operation>, Failure> {
        let reader = self.reader()?;
        let entries = reader.scan(&self.prefix).take(DELETIONS);
        let deletions = entries.map_ok(|entry| delete(entry.key));
        Ok(deletions.try_collect().await?)
    }
}

/// The value that each step has read or written. `before` has the list before each append.
pub(super) fn values(
    name: &str,
    steps: &[&Step],
    before: Vec<Vec<u64>>,
    committed: &Committed,
) -> Vec<Option<Value>> {
    let mut before = before.into_iter();
    let mut results = committed.results.at(name).unwrap_or_default().into_iter();
    let mut next = || results.next().flatten();
    let value = |step: &&Step| match step.action {
        Action::Read | Action::Add(_) => next()?.as_integer().map(Value::Number),
        Action::ReadList => list(next()?.as_str()?).map(Value::List),
        Action::Append(element) => {
            // The results of `expect` and `put`.
            let _ = (next(), next());
            let mut elements = before.next()?;
            elements.push(element);
            Some(Value::List(elements))
        }
        Action::Mark => None,
    };
    steps.iter().map(value).collect()
}
