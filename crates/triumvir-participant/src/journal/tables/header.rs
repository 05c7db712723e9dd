//! The rows that say whose journal it is, and where it was written. A copy reads them before it touches anything.

use prost::Message as _;
use triumvir_protocol::{ClusterId, Horizon, LogMark, TxnId};
use triumvir_wire::v1;

use super::rows::{self, CLUSTER, HOLDER, OWN};
use super::{Changes, StateRow, Stored};
use crate::journal::in_redb::{DRAINED, HORIZON, MARKS_NAME, PARTICIPANT, REPLICAS_NAME, RESTORED};
use crate::network::replicas::applies_to;

/// Keys of the part [`OWN`]. Earlier versions ignore them.
const PLACE: &str = "place";
const SINCE: &str = "since";
const DAMAGE: &str = "damage";
/// The bound of the cluster's last restore in 16 bytes, and then a message `Revocations`.
const REVOCATIONS: &str = "revocations";
/// The id of the cluster from which the row [`REVOCATIONS`] is, in 16 bytes.
const REVOCATIONS_CLUSTER: &str = "revocations_cluster";
/// A message `Revocations`.
const REVOCATIONS_APART: &str = "revocations_apart";

/// What identifies a journal.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Header {
    /// See [`Stored::id`].
    pub id: Option<u128>,
    /// The id that the cluster has given to its participant. Zero if it was never registered.
    #[doc(hidden)]
    pub participant: u32,
    /// See [`Stored::number`].
    pub number: u64,
    /// The name of its cluster.
    pub cluster: Option<String>,
    /// How far it has seen the log of that cluster, with the bound of the last restore that it has joined.
    pub mark: Option<LogMark>,
    /// The transactions up to this one are over, unless they are in `live`.
    pub horizon: TxnId,
    /// The transactions whose branches have not ended.
    pub live: Vec<TxnId>,
    /// Whether the participant is drained.
    pub is_drained: bool,
    /// The database in which the cluster has last accepted it.
    pub place: Option<String>,
    /// When it was first accepted, in milliseconds since the Unix epoch. Earlier commits may be those of a former journal.
    pub since_millis: Option<u64>,
    /// What a holder has noticed if somebody has changed the tables.
    pub damage: Option<String>,
    /// What the holder has written last to show that it can write.
    pub holder: Option<Vec<u8>>,
    /// The revocations that a hosted holder has last known, and the bound of the last restore of the cluster before that.
    #[doc(hidden)]
    pub revocations: Option<(Horizon, v1::Revocations)>,
    /// The revocations that a holder apart has last known. It cannot repeat those of a hosted one, so it leaves them alone.
    #[doc(hidden)]
    pub revocations_apart: Option<v1::Revocations>,
    revocations_cluster: Option<ClusterId>,
    replicas: Option<v1::ReplicaDirectory>,
}

impl Header {
    /// The parts of the state that [`of`](Self::of) reads.
    pub const PARTS: [&str; 3] = [OWN, MARKS_NAME, REPLICAS_NAME];

    /// The part and the key of the row whose value is [`id`](Self::id), in 16 bytes with the highest first.
    #[doc(hidden)]
    pub const ID_ROW: (&str, &str) = (OWN, rows::DISK);

    /// The header of what is `stored`. Of a branch, only the columns `txn`, `ended` and `seen` are read.
    #[must_use]
    pub fn of(stored: &Stored) -> Self {
        let text = |key| Some(String::from_utf8_lossy(stored.own(key)?).into_owned());
        // The first byte stands for the types of the table.
        let value = |part: &str, key: &str| {
            let mut rows = stored.state.iter();
            let row = rows.find(|row| row.part == part && row.key == key.as_bytes())?;
            row.value.get(1..)
        };
        let number = |key| {
            let bytes = value(MARKS_NAME, key).and_then(|bytes| bytes.try_into().ok());
            bytes.map_or(0, u128::from_le_bytes)
        };
        let txn = |key| TxnId::from_u128(number(key));
        let live = stored.branches.iter().filter(|row| row.ended.is_none());
        Self {
            id: stored.id(),
            participant: u32::try_from(number(PARTICIPANT)).unwrap_or(0),
            number: stored.number(),
            cluster: text(CLUSTER),
            mark: rows::latest_mark(stored).map(|mark| LogMark {
                restored: mark.restored.max(Horizon(txn(RESTORED))),
                ..mark
            }),
            horizon: txn(HORIZON),
            live: live.map(|row| row.txn).collect(),
            is_drained: value(MARKS_NAME, DRAINED).is_some(),
            place: text(PLACE),
            since_millis: text(SINCE).and_then(|millis| millis.parse().ok()),
            damage: text(DAMAGE),
            holder: stored.own(HOLDER).map(<[u8]>::to_vec),
            revocations: stored.own(REVOCATIONS).and_then(|bytes| {
                let (restored, list) = bytes.split_first_chunk()?;
                let restored = Horizon(TxnId::from_u128(u128::from_be_bytes(*restored)));
                Some((restored, v1::Revocations::decode(list).ok()?))
            }),
            revocations_apart: stored
                .own(REVOCATIONS_APART)
                .and_then(|list| v1::Revocations::decode(list).ok()),
            revocations_cluster: stored
                .own(REVOCATIONS_CLUSTER)
                .and_then(|bytes| bytes.try_into().ok())
                .map(|bytes| ClusterId(u128::from_be_bytes(bytes))),
            replicas: value(REPLICAS_NAME, "")
                .and_then(|bytes| v1::ReplicaDirectory::decode(bytes).ok()),
        }
    }

    /// Whether settings with these addresses of replicas may be those of the journal's cluster.
    #[must_use]
    pub fn suits(&self, configured: &[String]) -> bool {
        let stored = self.replicas.as_ref();
        stored.is_none_or(|stored| applies_to(stored, configured))
    }

    /// The write after the cluster has accepted this journal in `place`, if that is news.
    #[must_use]
    pub fn put_acceptance(&self, place: &str, now_millis: u64) -> Option<Changes> {
        let is_known = self.place.as_deref() == Some(place) && self.since_millis.is_some();
        let since = self.since_millis.unwrap_or(now_millis).to_string();
        (!place.is_empty() && !is_known).then(|| Changes {
            put_state: vec![rows::own(PLACE, place), rows::own(SINCE, since)],
            ..Changes::default()
        })
    }

    /// The cluster whose revocations the journal has, if it can tell. Earlier versions do not store that. The mark then
    /// tells, unless the journal is damaged: a holder may have written its own mark into the dump of another cluster.
    #[doc(hidden)]
    #[must_use]
    pub fn revocations_cluster(&self) -> Option<ClusterId> {
        let mark = self.mark.filter(|_| self.damage.is_none());
        self.revocations_cluster.or(mark.map(|mark| mark.cluster))
    }

    /// The write that sets [`revocations`](Self::revocations) to the `list` of the cluster with this `mark`.
    #[doc(hidden)]
    #[must_use]
    pub fn put_revocations(mark: &LogMark, list: &v1::Revocations) -> Changes {
        let value = [
            &mark.restored.0.as_u128().to_be_bytes()[..],
            &list.encode_to_vec(),
        ]
        .concat();
        Changes {
            put_state: vec![
                rows::own(REVOCATIONS, value),
                rows::own(REVOCATIONS_CLUSTER, mark.cluster.0.to_be_bytes()),
            ],
            ..Changes::default()
        }
    }

    /// The write that sets [`revocations_apart`](Self::revocations_apart).
    #[doc(hidden)]
    #[must_use]
    pub fn put_revocations_apart(list: &v1::Revocations) -> Changes {
        Changes {
            put_state: vec![rows::own(REVOCATIONS_APART, list.encode_to_vec())],
            ..Changes::default()
        }
    }

    /// The write that sets [`damage`](Self::damage).
    #[must_use]
    pub fn put_damage(damage: &str) -> Changes {
        Changes {
            put_state: vec![rows::own(DAMAGE, damage)],
            ..Changes::default()
        }
    }

    /// Takes [that write](Self::put_damage) out of `changes`, and returns its text.
    #[doc(hidden)]
    pub fn take_damage(changes: &mut Changes) -> Option<String> {
        let own = rows::own(DAMAGE, "");
        let is_damage = |row: &mut StateRow| row.part == own.part && row.key == own.key;
        let row = changes.put_state.extract_if(.., is_damage).last()?;
        Some(String::from_utf8_lossy(&row.value).into_owned())
    }
}

impl Stored {
    /// Like [`abandon`](Self::abandon), but the revocations stay. They are the cluster's, and it may have lost them.
    #[doc(hidden)]
    pub fn abandon_except_revocations(&mut self, survives: impl Fn(&str) -> bool) -> Changes {
        let keys = [REVOCATIONS, REVOCATIONS_CLUSTER, REVOCATIONS_APART];
        let stays = |row: &mut StateRow| {
            row.part == OWN && keys.iter().any(|key| row.key == key.as_bytes())
        };
        let kept: Vec<_> = self.state.extract_if(.., stays).collect();
        let changes = self.abandon(survives);
        self.state.extend(kept);
        changes
    }
}
