//! Lists and ends the branches that Java applications have prepared in this database.

use anyhow::Context as _;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use tokio_postgres::error::SqlState;
use triumvir_adapter::Cluster;
use triumvir_adapter::outside::{Branch, FORMAT, Scan, Store, Xid};
use triumvir_protocol::Decision;

use crate::adapter::PostgresAdapter;

/// Has a row even if nothing is prepared. The first column is the end of the identity.
const QUERY: &str = "\
    select (extract(epoch from pg_postmaster_start_time()) * 1000)::bigint, p.gid, p.owner::text \
    from (values (1)) one left join pg_prepared_xacts p \
        on p.database = current_database() and starts_with(p.gid, $1)";

impl Store for PostgresAdapter {
    fn cluster(&self) -> &Cluster {
        &self.frame.cluster
    }

    async fn scan(&self) -> anyhow::Result<Scan> {
        self.frame.registered().context("not registered yet")?;
        let session = self.frame.session()?;
        let (lent, prefix) = (self.frame.questioner(&session).await?, format!("{FORMAT}_"));
        let query = async { lent.connection.client.query(QUERY, &[&prefix]).await };
        let rows = lent.connection.run(query).await?;
        lent.give_back();
        let (mut started, mut branches) = (0i64, Vec::new());
        for row in rows {
            started = row.try_get(0)?;
            let name: Option<String> = row.try_get(1)?;
            let role: Option<String> = row.try_get(2)?;
            branches.extend(name.and_then(|name| {
                Some(Branch {
                    xid: parse(name.strip_prefix(&prefix)?)?,
                    name,
                    role: role.unwrap_or_default(),
                    connection: None,
                })
            }));
        }
        let (system, database) = (session.facts.system.cast_signed(), &session.facts.database);
        let identity = format!("postgres/{system}/{database}/{started}");
        Ok(Scan { identity, branches })
    }

    async fn finish(&self, branch: &Branch, decision: Decision) -> anyhow::Result<()> {
        let (session, Branch { name, role, .. }) = (self.frame.session()?, branch);
        let finishers = &self.finishers;
        match finishers
            .finish(&session, name, role, decision, None, None)
            .await?
            .1
        {
            Err(error) if error.is(&SqlState::INSUFFICIENT_PRIVILEGE) => anyhow::bail!(
                "the role {role} has prepared it. GRANT that role to the adapter's login role"
            ),
            finished => Ok(finished?),
        }
    }

    async fn make_durable(&self) -> anyhow::Result<()> {
        Ok(self.confirm(&*self.frame.session()?).await?)
    }

    fn statement(&self, branch: &Branch, decision: Decision) -> String {
        match decision {
            Decision::Commit => format!("COMMIT PREPARED '{}'", branch.name),
            Decision::Abort => format!("ROLLBACK PREPARED '{}'", branch.name),
        }
    }
}

/// The JDBC driver writes both parts of an XID in Base64.
fn parse(name: &str) -> Option<Xid> {
    let (global, qualifier) = name.split_once('_')?;
    let decode = |part| STANDARD.decode(part).ok();
    Xid::parse(&decode(global)?, &decode(qualifier)?)
}
