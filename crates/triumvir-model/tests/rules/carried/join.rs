//! How a holder joins a restored cluster, and tells it that nothing is in doubt.

use triumvir_protocol::Decision::Abort;

use super::bounds::{Bounds, Event, Rule, when};
use super::holder::Act::{self, DropsLock, Joins, ListsMarkers, ListsWork};
use super::state::{Key, Restore, Row, Site, State, Unconfirmed, Work};

impl Bounds {
    /// The steps of a join, in their order. The lists matter only if the id is above the bound.
    fn join_order(&self) -> &'static [Act] {
        match self.without {
            Some(Rule::JoinDropsLock) => &[Joins],
            _ if !self.has(Event::RestoreBelowId) => &[DropsLock, Joins],
            Some(Rule::JoinChecksBound) => &[DropsLock, Joins],
            Some(Rule::DropBeforeList) => &[ListsWork, ListsMarkers, DropsLock, Joins],
            Some(Rule::WorkBeforeMarkers) => &[DropsLock, ListsMarkers, ListsWork, Joins],
            _ => &[DropsLock, ListsWork, ListsMarkers, Joins],
        }
    }

    /// Whether the holder has the lock that the applications of the former cluster look for.
    pub(crate) fn has_lock(&self, site: &Site) -> bool {
        !self.join_order()[..usize::from(site.join_steps)].contains(&DropsLock)
    }

    pub(crate) fn join(&self, state: &mut State, at: usize, act: Act) -> Option<()> {
        let site = &mut state.sites[at];
        when(state.restore != Restore::None)?;
        when(self.join_order().get(usize::from(site.join_steps)) == Some(&act))?;
        match act {
            ListsWork => when(site.work != Work::Prepared)?,
            ListsMarkers => when(site.key != Key::Marker)?,
            Joins if self.has(Event::RestoreBelowId) => when(site.row == Row::Absent)?,
            Joins => {
                site.is_past = true;
                let is_orphan = site.row == Row::Absent && site.work == Work::Prepared;
                if is_orphan && self.breaks(Rule::JoinSparesWork) {
                    site.end_work(Abort);
                }
            }
            _ => {}
        }
        site.join_steps += 1;
        if act == Joins {
            // The holder stores the bound, and that write confirms all that is visible.
            (site.has_joined, site.unconfirmed) = (true, Unconfirmed::Nothing);
        }
        Some(())
    }

    pub(crate) fn say_settled(&self, site: &mut Site) -> Option<()> {
        when(self.has(Event::Restore) && site.has_joined && !site.row.is_live())?;
        when(site.work != Work::Prepared || self.breaks(Rule::SettledCountsWork))?;
        when(site.seen.is_none() || self.breaks(Rule::SettledCountsTakeover))?;
        site.unconfirmed = Unconfirmed::Nothing;
        site.sent.settled = true;
        Some(())
    }
}
