//! Whether the votes of each database can be carried: what the cluster offers, and what the sessions have allowed.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::Instant;
use triumvir_wire::v1::{BranchStatements, CarriedStatements};

use crate::lock;

/// For so long, the result of a check holds.
const CHECKED_FOR: Duration = Duration::from_secs(10);

/// The statements, or why there are none. The reason is empty if the cluster is of an earlier version.
pub(crate) type Offer = Result<Arc<CarriedStatements>, String>;

/// Why the sessions of a database cannot carry votes, if so.
type Verdict = Result<(), String>;

#[derive(Debug, Default)]
pub(crate) struct Offers {
    offers: Mutex<HashMap<String, Offer>>,
    checks: Mutex<HashMap<String, (Verdict, Instant)>>,
}

impl Offers {
    pub(super) fn hear(&self, name: &str, said: &mut BranchStatements) {
        let offer = said.carried.take().map(Arc::new);
        let why = || std::mem::take(&mut said.not_carried);
        lock(&self.offers).insert(name.to_owned(), offer.ok_or_else(why));
    }

    pub(crate) fn get(&self, name: &str) -> Offer {
        let offer = lock(&self.offers).get(name).cloned();
        offer.unwrap_or(Err(String::new()))
    }

    /// Drops an offer whose vote was not proved. The cluster is asked again within a second.
    pub(crate) fn spoil(&self, name: &str, why: &str) {
        lock(&self.offers).insert(name.to_owned(), Err(why.to_owned()));
    }

    /// Whether the sessions of this database can carry votes, if that is known.
    pub(crate) fn checked(&self, name: &str) -> Option<Result<(), String>> {
        let (verdict, at) = lock(&self.checks).get(name).cloned()?;
        (at.elapsed() < CHECKED_FOR).then_some(verdict)
    }

    pub(crate) fn set_checked(&self, name: &str, verdict: Result<(), String>) {
        lock(&self.checks).insert(name.to_owned(), (verdict, Instant::now()));
    }
}
