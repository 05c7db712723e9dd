//! Lists and ends the branches that Java applications have prepared on this server. They have no markers, and the server
//! does not say which database they have changed.

use std::time::Duration;

use anyhow::{Context as _, bail};
use tokio::time::sleep;
use triumvir_adapter::Cluster;
use triumvir_adapter::outside::{Branch, FORMAT, Scan, Store, Xid};
use triumvir_protocol::Decision;

use crate::adapter::MariadbAdapter;
use crate::connect::name_lock::{Kill, end};
use crate::finish::moved;

/// The identity, which ends with the second in which the server has started. Both times are those of the statement's start.
const IDENTITY: &str = "SELECT concat_ws('/', 'mysql', @@hostname, @@port, @@server_id), \
    unix_timestamp() - CAST(variable_value AS SIGNED) \
    FROM /*M! information_schema. */ /*!80000 performance_schema. */ global_status WHERE variable_name = 'UPTIME'";

/// MariaDB hands over a branch a moment after its connection has left the process list. Until then, `XA COMMIT` can
/// answer OK, commit nothing, and hide the branch until the server restarts.
const HANDED_OVER: Duration = Duration::from_millis(50);

impl Store for MariadbAdapter {
    fn cluster(&self) -> &Cluster {
        &self.frame.cluster
    }

    async fn scan(&self) -> anyhow::Result<Scan> {
        self.frame.registered().context("not registered yet")?;
        let session = self.frame.session()?;
        let mut lent = self.frame.questioner(&session).await?;
        let server = lent.connection.rows::<(String, u64)>(IDENTITY).await?.pop();
        let listed = lent
            .connection
            .rows::<(i64, usize, usize, Vec<u8>)>("XA RECOVER");
        let listed = listed.await?;
        lent.give_back();
        let (server, started) = server.context("the server does not show its uptime")?;
        let branch = |(format, length, _, data): (i64, usize, usize, Vec<u8>)| {
            let (global, qualifier) = data.split_at_checked(length)?;
            let xid = Xid::parse(global, qualifier).filter(|_| format == FORMAT)?;
            let [global, qualifier] = [global, qualifier].map(String::from_utf8_lossy);
            Some(Branch {
                name: format!("'{global}','{qualifier}',{FORMAT}"),
                role: String::new(),
                connection: xid.connection.and_then(|origin| origin.id(started)),
                xid,
            })
        };
        Ok(Scan {
            identity: format!("{server}/{started}"),
            branches: listed.into_iter().filter_map(branch).collect(),
        })
    }

    async fn finish(&self, branch: &Branch, decision: Decision) -> anyhow::Result<()> {
        let session = self.frame.session()?;
        if let Some(origin) = branch.xid.connection {
            // The server may have changed since the scan. And a replica can have started in the same second as its primary.
            let mut lent = self.finisher(&session).await?;
            let (connection, txn) = (&mut lent.connection, format!("'{}'", branch.xid.txn));
            let query = format!("SELECT {}", moved::condition(&self.xids.participant, &txn));
            let is_from_here = connection.rows::<bool>(&query).await? == [false];
            let killed = match origin.id(connection.server_start().await?.unsigned_abs()) {
                Some(id) if is_from_here => end(connection, id).await?,
                _ => Kill::Gone,
            };
            lent.give_back();
            match killed {
                Kill::Gone => sleep(HANDED_OVER).await,
                Kill::Ending => bail!("its session was killed, but has not ended yet"),
                Kill::Denied => bail!(
                    "the session that has prepared it is still open. Stop that instance of the application, or GRANT CONNECTION ADMIN to the adapter's user"
                ),
            }
        }
        let mut lent = self.finisher(&session).await?;
        super::finish(&mut lent.connection, &branch.name, decision).await?;
        lent.give_back();
        Ok(())
    }

    async fn make_durable(&self) -> anyhow::Result<()> {
        Ok(self.confirm(&*self.frame.session()?).await?)
    }

    fn statement(&self, branch: &Branch, decision: Decision) -> String {
        match decision {
            Decision::Commit => format!("XA COMMIT {}", branch.name),
            Decision::Abort => format!("XA ROLLBACK {}", branch.name),
        }
    }
}
