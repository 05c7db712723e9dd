//! The connections that work for a holder, after its term has ended.

use anyhow::{Context as _, ensure};
use tokio::time::timeout;
use triumvir_tests::{DEADLINE, Setup};

use super::address::Address;
use super::{Copies, Part};
use crate::databases::mariadb::depot::server;

/// Proves: a statement of a former holder that arrives after the takeover has no session, also on a connection that was
/// reset. And a holder that has not noticed the loss of its lock gets no new connection.
#[tokio::test(flavor = "multi_thread")]
async fn a_former_holder_has_no_sessions() -> anyhow::Result<()> {
    let server = server(&[]).await?;
    let address = Address::of(server.address()).await?;
    let mut copies = Copies::open_at(Setup::new(), server, address.url.clone()).await?;
    for (part, words) in [(Part::Application, "XA COMMIT"), (Part::Sql, "XA START")] {
        let next = copies.standby(None).await?;
        copies.commit(part).await?;
        let delayed = address.delay(words).await;
        let asked = copies.ask(part).await?;
        let delayed = timeout(DEADLINE, delayed).await.context(words)??;
        copies.kill_holder().await?;
        copies.wait_holder(next).await?;
        ensure!(!delayed.deliver().await, "{words} was answered");
        copies.check(asked, false).await?;
    }

    copies.kill_holder().await?;
    let zombie = copies.start(&["--call-timeout", "1h"], None)?;
    copies.wait_holder(zombie.clone()).await?;
    let ping = address.delay("@@read_only").await;
    let _ping = timeout(DEADLINE, ping).await??;
    let server = &mut copies.depot.server;
    server.kill().await?;
    server.restart().await?;
    let refused = "this copy no longer holds the database's lock";
    copies.depot.system.wait_logged(&zombie, refused).await
}
