//! What the cluster offers for carrying the votes of each database.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use triumvir_wire::v1::{BranchStatements, CarriedStatements};

use crate::lock;

/// The statements, or why there are none. The reason is empty if the cluster is of an earlier version.
pub(crate) type Offer = Result<Arc<CarriedStatements>, String>;

#[derive(Debug, Default)]
pub(crate) struct Offers(Mutex<HashMap<String, Offer>>);

impl Offers {
    pub(super) fn hear(&self, name: &str, said: &mut BranchStatements) {
        let offer = said.carried.take().map(Arc::new);
        let why = || std::mem::take(&mut said.not_carried);
        lock(&self.0).insert(name.to_owned(), offer.ok_or_else(why));
    }

    pub(crate) fn get(&self, name: &str) -> Offer {
        let offer = lock(&self.0).get(name).cloned();
        offer.unwrap_or(Err(String::new()))
    }

    /// Drops an offer whose vote was not proved. The cluster is asked again within a second.
    pub(crate) fn spoil(&self, name: &str, why: &str) {
        lock(&self.0).insert(name.to_owned(), Err(why.to_owned()));
    }
}
