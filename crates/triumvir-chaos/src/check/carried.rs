//! Checks that a run with applications has tested carried votes at all.

use super::{Anomaly, Check};
use crate::history::{Carried, History};

/// No check if the run had no applications.
pub(super) fn check(history: &History) -> Option<Check> {
    history.carried.first()?;
    let sum = |count: fn(&Carried) -> u64| history.carried.iter().map(count).sum::<u64>();
    let mut check = Check::new("applications have committed with carried votes");
    (0..sum(|one| one.committed)).for_each(|_| check.examine(None));
    if check.examined == 0 {
        let what = format!(
            "all their {} commit requests were left to the adapters. `triumvir describe` says why the votes of such databases are not carried",
            sum(|one| one.handed_over)
        );
        check.examine(Some(Anomaly::new("no carried votes", what)));
    }
    Some(check)
}
