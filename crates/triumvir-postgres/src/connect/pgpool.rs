//! Recognises Pgpool-II. It passes all settings on, but it takes the end of a session for a failure of the server.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio_postgres::SimpleQueryMessage;

use crate::connect::connection::{Connection, DatabaseError, Found};

/// The last route that has turned out to have no Pgpool-II.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pgpool(Arc<Mutex<String>>);

impl Pgpool {
    /// The version of Pgpool-II, if the connection leads to one.
    ///
    /// Only Pgpool-II knows the question, and a server logs it as an error. So it is asked only if something forwards the
    /// connection, and then once for each route.
    pub(crate) async fn version(
        &self,
        connection: &Connection,
        found: &Found,
    ) -> Result<Option<String>, DatabaseError> {
        let place = &connection.server.place;
        let address = place.address.map(|address| address.to_canonical());
        let known = || self.0.lock();
        if found.listens == (address, place.port) || *known() == found.route {
            return Ok(None);
        }
        let asked = connection.client.simple_query("SHOW pool_version");
        match connection.run(asked).await {
            Ok(answer) => Ok(answer.iter().find_map(|message| match message {
                SimpleQueryMessage::Row(row) => row.try_get(0).ok()?.map(str::to_owned),
                _ => None,
            })),
            Err(DatabaseError::Refused { .. }) => {
                known().clone_from(&found.route);
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }
}
