//! How a holder gives a carried branch its row in the journal. Others can act between any two of these steps. The holder
//! runs one takeover at a time for an id, and its report of a marker is such a takeover.

use triumvir_protocol::Decision::{Abort, Commit};

use super::bounds::{Bounds, Outage, Rule, when};
use super::holder::Act;
use super::state::{Key, Row, Seen, Session, Site, Work};

impl Bounds {
    /// Whether the holder may write a first row for the carried content.
    pub(crate) fn lacks_row(&self, site: &Site) -> bool {
        match site.row {
            Row::Absent | Row::Rival(Some(Abort)) => true,
            Row::Rival(Some(Commit)) => self.breaks(Rule::CommittedRivalStays),
            Row::Rival(None) => self.breaks(Rule::LiveRivalStays),
            _ => false,
        }
    }

    pub(crate) fn take_over(&self, site: &mut Site, act: Act) -> Option<()> {
        when(site.seen.is_some() || self.lacks_row(site))?;
        when(self.outage != Some(Outage::Cluster) || !self.breaks(Rule::TakeOverUnasked))?;
        match (act, site.seen) {
            (Act::EndsSession, None) => {
                when(site.work == Work::Prepared)?;
                when(site.session == Session::Open)?;
                site.session = Session::Ending;
            }
            (Act::Looks, None) => site.seen = Some(self.look(site)?),

            (Act::WritesRow, Some(Seen::Fenced)) => site.write_carried(Row::Prepared {
                promised: 0,
                accepted: 0,
            }),
            (Act::WritesRow, Some(Seen::Marker)) => site.end_row(Commit),
            (Act::WritesTombstone, Some(Seen::Nothing)) => self.refuse(site),
            _ => return None,
        }
        Some(())
    }

    fn look(&self, site: &Site) -> Option<Seen> {
        match site.work {
            _ if site.key == Key::Marker => Some(Seen::Marker),

            Work::Prepared => match site.session {
                Session::Open => self.breaks(Rule::EndSession),
                Session::Ending => self.breaks(Rule::AwaitSessionEnd),
                Session::Gone => true,
            }
            .then_some(Seen::Fenced),
            _ => Some(Seen::Nothing),
        }
    }

    /// Answers a request for which the holder has seen no work. If a marker has the key, the holder must look again.
    fn refuse(&self, site: &mut Site) {
        site.seen = None;
        let skips_tombstone = self.breaks(match site.is_past {
            true => Rule::TombstoneBeforeForgotten,
            false => Rule::Tombstone,
        });
        if !skips_tombstone {
            if site.holds_key || site.key == Key::Marker {
                return;
            }
            site.key = Key::Tombstone;
        }
        if site.is_past {
            site.sent.forgotten = true;
        } else {
            site.end_row(Abort);
        }
    }
}
