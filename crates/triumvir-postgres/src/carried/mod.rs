//! The branches of applications that carry their votes. See docs/internals/carried-votes.md.

mod offer;
mod table;

use std::time::Instant;

use triumvir_adapter::database::{self, Sighting};
use triumvir_participant::{Carrier, ResourceError, Taken, TxnId};
use triumvir_protocol::{Fate, HorizonNotice, Voters};
use triumvir_wire::document::carried::{ACCEPTANCE, VOTE};
use triumvir_wire::v1::{CarriedOffer, PostgresBranch, PostgresPiece};

pub(crate) use self::offer::Offered;
use self::table::Owner;
pub(crate) use self::table::definition;
use crate::adapter::PostgresAdapter;
use crate::connect::connection::DatabaseError;

impl PostgresAdapter {
    async fn try_take_over(&self, txn: TxnId) -> Result<Taken, DatabaseError> {
        let (at, seen) = (Instant::now(), self.look(txn).await?);
        let mut prepared = seen.found.iter();
        let Some(found) = prepared.find(|it| it.here && it.may_finish && it.is_carried()) else {
            return Ok(match self.claim(txn, VOTE).await? {
                Some(Owner::Application) => Taken::Found(Fate::Committed, None),
                Some(Owner::Adapter) => Taken::Nothing,
                None => Taken::Busy,
            });
        };
        let fate = match self.claim(txn, ACCEPTANCE).await? {
            Some(Owner::Application) => Fate::Accepted,
            Some(Owner::Adapter) => Fate::Prepared,
            None => return Ok(Taken::Busy),
        };
        let piece = PostgresPiece {
            name: found.piece.clone(),
            xid: found.xid,
            owner: found.owner.clone(),
        };
        let branch = PostgresBranch {
            pieces: vec![piece],
            system: seen.session.facts.system,
            ..PostgresBranch::default()
        };
        let sighting = Sighting {
            session: seen.session.number,
            at,
        };
        Ok(Taken::Found(
            fate,
            Some(self.branches.vote(txn, branch, sighting).into()),
        ))
    }
}

#[tonic::async_trait]
impl Carrier for PostgresAdapter {
    async fn offer(&self, lock: i64) -> Result<CarriedOffer, String> {
        self.try_offer(lock)
            .await
            .map_err(|error| error.to_string())?
    }

    async fn withdraw(&self, lock: i64) -> Result<(), ResourceError> {
        self.release(lock).await.map_err(ResourceError::new)
    }

    async fn prepared(&self) -> Result<Vec<(TxnId, Voters)>, ResourceError> {
        database::carried::prepared(self).await
    }

    async fn committed(&self, txns: &[TxnId]) -> Result<Vec<TxnId>, ResourceError> {
        self.markers("= any($2)", txns)
            .await
            .map_err(ResourceError::new)
    }

    async fn committed_above(&self, bound: TxnId) -> Result<Option<TxnId>, ResourceError> {
        let found = self.markers("> $2[1] limit 1", &[bound]).await;
        Ok(found.map_err(ResourceError::new)?.pop())
    }

    async fn take_over(&self, txn: TxnId) -> Result<Taken, ResourceError> {
        self.try_take_over(txn).await.map_err(ResourceError::new)
    }

    async fn discard(&self, txn: TxnId) -> Result<(), ResourceError> {
        let seen = self.look(txn).await.map_err(ResourceError::new)?;
        for found in seen.found.iter().filter(|it| it.here && it.is_carried()) {
            self.roll_back(&seen.session, txn, found)
                .await
                .map_err(ResourceError::new)?;
        }
        Ok(())
    }

    async fn report_lost(&self, txn: TxnId) {
        self.frame
            .cluster
            .ended_otherwise(txn, database::carried::LOST)
            .await;
    }

    async fn forget(&self, over: &HorizonNotice) -> Result<(), ResourceError> {
        self.delete(over).await.map_err(ResourceError::new)
    }
}
