//! The named locks by which copies know each other. Any user may take and look up such a lock, and the server releases
//! it only when the session can run nothing more.
//!
//! | lock | held by |
//! |---|---|
//! | `PREFIX`, and the other locks of a [`Name`] | the holder, or an adapter with a data directory |
//! | `PREFIX/copy/ID` | the session `ID`, if it is that of a copy |
//! | `PREFIX/beat/BIT` | the holder: a counter that shows standbys that it is alive |
//! | `PREFIX/term/RANDOM` | the holder. Unlike its connection id, this does not repeat after a restart or a failover |
//! | `PREFIX/accepted`, `PREFIX/ailing` | the holder, while it shows these signs |
//! | `PREFIX/NUMBER` | a connection that works for a holder: a *slot* |

use triumvir_adapter::copies::Signs;

use crate::connect::connection::{Connection, DatabaseError};
use crate::connect::name::Name;

/// How many connections can work for a holder. All versions must look at the same slots.
pub(super) const SLOTS: u32 = 1024;

/// The names of the locks of one participant. They have at most 64 characters, and need no escapes.
#[derive(Clone, Debug)]
pub(super) struct Locks {
    pub(super) name: Name,
    prefix: String,
}

/// What a connection needs in order to work in a term.
#[derive(Clone, Debug)]
pub(crate) struct TermLocks {
    locks: Locks,
    own: String,
}

impl Locks {
    pub(super) fn of(name: Name) -> Self {
        let prefix = name.main.clone();
        Self { name, prefix }
    }

    /// The lock that marks the session `id` as that of a copy.
    pub(super) fn copy(&self, id: u64) -> String {
        format!("{}/copy/{id}", self.prefix)
    }

    /// The call that raises the counter from `beats`. It is a Gray code, so one bit changes.
    pub(super) fn beat(&self, beats: u8) -> String {
        let code = |count: u8| count ^ (count >> 1);
        let (before, after) = (code(beats), code(beats.wrapping_add(1)));
        let lock = format!("{}/beat/{}", self.prefix, (before ^ after).ilog2());
        match after > before {
            true => format!("get_lock('{lock}', 0)"),
            false => format!("release_lock('{lock}')"),
        }
    }

    /// The query of a standby. It returns the holder, the counter, and the signs.
    pub(super) fn attempt(&self) -> String {
        let (holder, prefix) = (self.name.holder(), &self.prefix);
        let bit = |bit| format!("is_free_lock('{prefix}/beat/{bit}') << {bit}");
        let bits: Vec<_> = (0..u8::BITS).map(bit).collect();
        let counter = bits.join(" | ");
        format!(
            "SELECT {holder}, {counter}, \
             is_free_lock('{prefix}/accepted') <=> 0, is_free_lock('{prefix}/ailing') <=> 0"
        )
    }

    /// The statements that show `signs` in place of those `before`.
    pub(super) fn show(&self, before: Signs, signs: Signs) -> String {
        let statement = |(sign, before, now)| match (before, now) {
            (false, true) => format!("DO get_lock('{}/{sign}', 0);", self.prefix),
            (true, false) => format!("DO release_lock('{}/{sign}');", self.prefix),
            _ => String::new(),
        };
        let all = [
            ("accepted", before.accepted, signs.accepted),
            ("ailing", before.ailing, signs.ailing),
        ];
        all.map(statement).concat()
    }

    /// The query for the ids of all connections in slots, with commas between them.
    pub(super) fn workers(&self) -> String {
        let worker = |slot| format!("is_used_lock('{}')", self.slot(slot));
        let workers: Vec<_> = (0..SLOTS).map(worker).collect();
        format!("SELECT concat_ws(',', {})", workers.join(","))
    }

    fn slot(&self, number: u32) -> String {
        format!("{}/{number}", self.prefix)
    }

    /// Begins a term. `holder` has the main lock.
    pub(super) async fn begin(&self, holder: &mut Connection) -> Result<TermLocks, DatabaseError> {
        let own = self.name.take_unique(holder).await?;
        let locks = self.clone();
        Ok(TermLocks { locks, own })
    }
}

impl TermLocks {
    /// Takes a slot, and then checks that the term goes on. In this order, a later holder either finds the connection
    /// and ends it, or this fails. A reset of the connection releases the slot.
    pub(crate) async fn join(&self, connection: &mut Connection) -> Result<(), DatabaseError> {
        let (main, own) = (&self.locks.name.main, &self.own);
        let first = connection.id() % SLOTS;
        let mut why = "the adapter has too many connections";
        for number in (first..SLOTS).chain(0..first) {
            let slot = self.locks.slot(number);
            let query = format!(
                "SELECT get_lock('{slot}', 0) <=> 1; \
                 SELECT coalesce(is_used_lock('{main}') = is_used_lock('{own}'), 0)"
            );
            match connection.rows::<bool>(&query).await?[..] {
                [true, true] => {
                    connection.slot = Some(slot);
                    return Ok(());
                }
                [false, true] => {}
                _ => {
                    why = "this copy no longer holds the database's lock";
                    break;
                }
            }
        }
        Err(DatabaseError::Unreachable(why.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn the_counter_repeats_only_after_256_beats() {
        let locks = Locks {
            name: Name::default(),
            prefix: String::new(),
        };
        let (mut held, mut seen) = (BTreeSet::new(), BTreeSet::new());
        for beats in 0..=u8::MAX {
            let call = locks.beat(beats);
            let lock = call.split('\'').nth(1).unwrap().to_owned();
            assert!(match call.starts_with("get_lock") {
                true => held.insert(lock),
                false => held.remove(&lock),
            });
            assert!(seen.insert(held.clone()));
        }
        assert!(held.is_empty());
    }
}
