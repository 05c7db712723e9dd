//! The statements for local steps without XA: on Galera, and in MariaDB with a binary log.
//!
//! The server then obeys a stray COMMIT. So the guard is a savepoint, which is gone once the transaction has ended. Autocommit is
//! off meanwhile, so that the statements after a deadlock do not commit by themselves.

use triumvir_client::Part;

use super::Terms;
use super::dialect::Dialect;
use super::mysql::{LOCK_TIMEOUT, RESTORE};
use crate::driver::Cause;

/// The answer to XA START.
pub(super) const NO_XA: Cause = Cause::Number(1235);
const NO_SAVEPOINT: Cause = Cause::Number(1305);
const GUARD: &str = "SAVEPOINT triumvir_guard";
const AUTOCOMMIT: &str = "autocommit = @triumvir_autocommit";

pub(super) struct Galera;

impl Dialect for Galera {
    fn begin(&self, terms: &Terms) -> String {
        let level = terms.isolation.map_or(String::new(), |level| {
            format!("SET TRANSACTION {}; ", level.sql())
        });
        format!(
            "{LOCK_TIMEOUT}, @triumvir_autocommit = @@autocommit, autocommit = 0; ROLLBACK AND NO CHAIN; \
             {level}START TRANSACTION; {GUARD}"
        )
    }

    fn prepare(&self, _: &Terms, _: bool) -> (String, Part) {
        unreachable!("a local step prepares nothing")
    }

    fn can_prepare(&self) -> bool {
        false
    }

    fn commit(&self, _: &Terms, last: &str) -> String {
        format!("RELEASE {GUARD}; {last}; COMMIT AND NO CHAIN; {RESTORE}, {AUTOCOMMIT}")
    }

    fn rollback(&self, _: &Terms) -> String {
        format!("ROLLBACK AND NO CHAIN; {RESTORE}, {AUTOCOMMIT}")
    }

    fn leak_checks(&self, _: &Terms) -> Vec<(String, Cause)> {
        vec![(format!("RELEASE {GUARD}"), NO_SAVEPOINT)]
    }

    fn drops_guard(&self) -> &'static [u16] {
        // A changed row under snapshot isolation, a lock timeout with `innodb_rollback_on_timeout`, too many locks, and a
        // deadlock or a conflict with another node.
        &[1020, 1205, 1206, 1213]
    }
}
