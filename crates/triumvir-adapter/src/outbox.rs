//! What adapters must know about the relay of an application's outbox.

/// The part of a journal in which the relay claims its destinations.
pub const CLAIMS: &str = "outbox_claims";
/// The value of a claim that was in the journal of another cluster. The rows in the outbox are then that cluster's, too.
pub const COPIED: &str = "copied";

/// The part of a journal whose keys say whether it serves nothing but an outbox.
pub const ALONE: &str = "outbox_alone";
/// The participant is a database with an outbox, and its settings or its server allow no prepared work.
pub const DATABASE: &str = "database";
/// The participant is a broker.
pub const BROKER: &str = "broker";
/// That broker has voted on messages that came from no outbox.
pub const OTHERS: &str = "others";
/// The journal is that of a database which is not alone. It has replaced another one, and its relay has not gone on since.
#[doc(hidden)]
pub const RENEWED: &str = "renewed";

/// Why the journal of `name` may be given up without an operator when it has gone back, as a clause for the finding.
/// `None` if a distributed transaction may be affected. `marks` are the participant and the key of each row of [`ALONE`].
pub(crate) fn goes_on(
    name: &str,
    marks: &[(String, String)],
    cannot_prepare: bool,
) -> Option<&'static str> {
    let has = |key: &str| marks.iter().any(|(own, one)| own == name && one == key);
    let is_alone = |(_, key): &(String, String)| key == DATABASE;
    if has(DATABASE) && cannot_prepare {
        Some(
            "the database has lost its latest writes, and its outbox goes on. Rows from that time may be delivered again, \
             and messages may have gone out for changes that are lost",
        )
    } else if has(BROKER) && !has(OTHERS) && marks.iter().any(is_alone) {
        Some(
            "the database with its journal has lost its latest writes, and it goes on. Messages from that time may be \
             published again. Those from the outbox of another database may be lost",
        )
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_journals_without_distributed_transactions_go_on() {
        let goes = |name, marks: &[(&str, &str)], cannot_prepare| {
            let marks = marks
                .iter()
                .map(|(name, key)| ((*name).into(), (*key).into()));
            goes_on(name, &marks.collect::<Vec<_>>(), cannot_prepare).is_some()
        };
        assert!(goes("db", &[("db", DATABASE)], true));
        assert!(!goes("db", &[("db", DATABASE)], false));
        assert!(!goes("service", &[("db", DATABASE)], true));
        assert!(goes("jobs", &[("db", DATABASE), ("jobs", BROKER)], false));
        assert!(!goes("jobs", &[("jobs", BROKER)], true));
        let mixed = [("db", DATABASE), ("jobs", BROKER), ("jobs", OTHERS)];
        assert!(!goes("jobs", &mixed, true));
    }
}
