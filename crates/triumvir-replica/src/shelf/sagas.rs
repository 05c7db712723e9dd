//! The waiting sagas on disk.

use bytes::Bytes;
use triumvir_protocol::TxnId;
use triumvir_protocol::sagas::{self, Parking, Saga, SagaName, Shelf as _};
use triumvir_replication::{Change, Row, Shelf};
use triumvir_wire::stored::shelf as rows;

use super::{Read, certain};

/// So many rows from before feature level 12 join the index of starts with one snapshot.
const INDEXED_AT_ONCE: usize = 200_000;
const PAGE: usize = 1000;

#[derive(Clone, Debug)]
pub(crate) struct SagaShelf(pub(crate) Shelf);

impl SagaShelf {
    fn value(&self, key: &[u8]) -> Read<Option<Bytes>> {
        super::value(&self.0, key)
    }

    fn read(&self, name: &SagaName) -> Read<Option<Saga>> {
        let value = self.value(&rows::saga_key(name))?;
        Ok(value.as_deref().map(rows::decode_saga).transpose()?)
    }

    /// The changes after which the shelf has `parking`. In this order, no crash leaves a row in an index that its saga's row
    /// does not explain, and that the next changes would therefore miss.
    pub(crate) fn changes(&self, parking: &Parking, indexes_starts: bool) -> Read<Vec<Change>> {
        let [mut stale, mut own, mut indexed]: [Vec<Change>; 3] = Default::default();
        for (name, new) in parking {
            let first = indexed.len();
            let index = new.iter().flat_map(|new| rows::index_rows(name, new));
            indexed.extend(index.map(|(key, value)| (key.into(), Some(value))));
            if indexes_starts {
                let changes = if new.is_some() {
                    &mut indexed
                } else {
                    &mut stale
                };
                changes.push((
                    rows::start_key(name).into(),
                    new.as_deref().map(rows::encode_start),
                ));
            }
            if let Some(old) = self.read(name)? {
                let keys = rows::index_rows(name, &old).map(|(key, _)| Bytes::from(key));
                let gone = keys.filter(|key| indexed[first..].iter().all(|(new, _)| new != key));
                stale.extend(gone.map(|key| (key, None)));
            }
            own.push((
                rows::saga_key(name).into(),
                new.as_deref().map(rows::encode_saga),
            ));
        }
        // Neighbours share their pages.
        stale.sort_unstable();
        indexed.sort_unstable();
        let earlier = if indexes_starts {
            self.index_earlier()?
        } else {
            Vec::new()
        };
        Ok([earlier, stale, own, indexed]
            .into_iter()
            .flatten()
            .collect())
    }

    /// The changes that add some of the missing rows to the index of starts, and say how far that has come.
    fn index_earlier(&self) -> Read<Vec<Change>> {
        let (mut changes, mut last) = match self.value(rows::INDEXED)? {
            Some(last) if last.is_empty() => return Ok(Vec::new()),
            last => (Vec::new(), Some(rows::name(&last.unwrap_or_default()))),
        };
        while let Some(after) = last.take_if(|_| changes.len() < INDEXED_AT_ONCE) {
            for (name, saga) in self.sagas_after(&after, PAGE) {
                changes.push((
                    rows::start_key(&name).into(),
                    Some(rows::encode_start(&saga)),
                ));
                last = Some(name);
            }
        }
        let last = last.map(|name| name.to_string()).unwrap_or_default();
        changes.push((rows::INDEXED.into(), Some(last.into())));
        Ok(changes)
    }

    fn page(&self, first: &[u8], count: usize) -> impl Iterator<Item = Row> + use<> {
        certain(self.0.page(first, count)).into_iter()
    }
}

impl sagas::Shelf for SagaShelf {
    fn saga(&self, name: &SagaName) -> Option<Saga> {
        certain(self.read(name))
    }

    fn sagas_after(&self, after: &SagaName, count: usize) -> Vec<(SagaName, Saga)> {
        let page = self.page(&[rows::saga_key(after), vec![0]].concat(), count);
        let sagas = page.map_while(|(key, value)| {
            Some((rows::named(&key)?, certain(rows::decode_saga(&value))))
        });
        sagas.collect()
    }

    fn starts_after(&self, after: &SagaName, count: usize) -> Vec<(SagaName, u64)> {
        if certain(self.value(rows::INDEXED)).is_none_or(|last| !last.is_empty()) {
            let sagas = self.sagas_after(after, count).into_iter();
            return sagas.map(|(name, saga)| (name, saga.started)).collect();
        }
        let page = self.page(&[rows::start_key(after), vec![0]].concat(), count);
        page.map_while(|(key, value)| rows::start(&key, &value))
            .collect()
    }

    fn timers_from(&self, (at, name): &(u64, SagaName), count: usize) -> Vec<(u64, SagaName)> {
        let page = self.page(&rows::timer_key(*at, name), count);
        page.map_while(|(key, _)| rows::timer(&key)).collect()
    }

    fn saga_of(&self, txn: TxnId) -> Option<SagaName> {
        certain(self.value(&rows::txn_key(txn)))
            .as_deref()
            .map(rows::name)
    }
}
