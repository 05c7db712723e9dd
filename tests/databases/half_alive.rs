//! One rule for databases that are only half alive: either commits resume without an operator, or a finding names the
//! cause. Afterwards every order is whole. Each test runs with PostgreSQL and with MariaDB, and prints how long each wait
//! has taken.

pub(crate) mod rig;

use anyhow::ensure;
use serde_json::json;
use triumvir_testkit::Entrance;

use self::rig::{Kind, Rig, timed};

/// Proves: a holder that cannot open new connections yields to the one standby that can. If no copy can, or the password
/// has changed, a finding says so, also while the open connections still work.
async fn new_connections_fail(kind: Kind) -> anyhow::Result<()> {
    let mut rig = Rig::start(kind).await?;
    for entrance in [Entrance::Refuses, Entrance::Drops] {
        let holder = rig.wait_holder(|_| true).await?;
        let (blocked, able) = ((holder + 1) % 3, (holder + 2) % 3);
        rig.set_entrance(blocked, entrance);
        rig.hand_lock_to(blocked, holder, able).await?;
        let what = format!("commits resume after a takeover with {entrance:?}");
        timed(&what, rig.wait_commit()).await?;
        rig.wait_holder(|copy| copy == able).await?;
        rig.wait_finding("copy-database").await?;
        rig.set_entrance(blocked, Entrance::Open);
        rig.restart(holder)?;
        rig.wait_healthy().await?;
    }

    (0..3).for_each(|copy| rig.set_entrance(copy, Entrance::Drops));
    rig.begin_order();
    rig.wait_finding("a new connection to the database").await?;
    (0..3).for_each(|copy| rig.set_entrance(copy, Entrance::Open));
    rig.wait_healthy().await?;

    rig.set_password("another").await?;
    let denied = kind.pick("password authentication failed", "Access denied");
    rig.wait_finding(denied).await?;
    rig.end_sessions().await?;
    rig.wait_down(denied).await?;
    rig.set_password(rig::PASSWORD).await?;
    rig.wait_healthy().await?;
    rig.audit().await
}

/// Proves: a finding names each reason for which the server takes no writes, and commits resume when it is gone.
async fn writes_fail(kind: Kind) -> anyhow::Result<()> {
    let mut rig = Rig::start(kind).await?;
    let cases = match kind {
        Kind::Postgres => [
            (
                "alter system set default_transaction_read_only = on",
                "default_transaction_read_only is on",
                "alter system reset default_transaction_read_only",
            ),
            (
                "alter system set synchronous_standby_names = 'absent'",
                "synchronous standby",
                "alter system reset synchronous_standby_names",
            ),
            // The server's own error for a full disk.
            (
                "create function full_disk() returns trigger language plpgsql as \
                 $$ begin raise disk_full using message = 'No space left on device'; end $$; \
                 create trigger full_disk before insert on triumvir_participant execute function full_disk()",
                "No space left on device",
                "drop function full_disk cascade",
            ),
        ],
        Kind::Mariadb => [
            (
                "set global read_only = 1",
                "read-only",
                "set global read_only = 0",
            ),
            (
                "set global rpl_semi_sync_master_timeout = 3600000, rpl_semi_sync_master_enabled = 1",
                "semi-sync",
                "set global rpl_semi_sync_master_enabled = 0",
            ),
            (
                "create trigger full_disk before update on triumvir_participant for each row \
                 signal sqlstate 'HY000' set mysql_errno = 1114, message_text = 'The table is full'",
                "The table is full",
                "drop trigger full_disk",
            ),
        ],
    };
    for (fault, cause, repair) in cases {
        rig.administer(fault).await?;
        rig.begin_order();
        rig.wait_finding(cause).await?;
        rig.administer(repair).await?;
        rig.wait_healthy().await?;
    }
    if kind == Kind::Postgres {
        rig.administer("revoke insert on taken from app").await?;
        rig.order_until_finding("refuses-all").await?;
        rig.administer("grant insert on taken to app").await?;
        rig.wait_healthy().await?;
    }
    rig.audit().await
}

/// Proves: a locked journal is a finding. One that is emptied or replaced under its holder stops the commits, although
/// the holder could go on writing, until an operator gives it up.
async fn the_journal_is_changed(kind: Kind) -> anyhow::Result<()> {
    let mut rig = Rig::start(kind).await?;
    let lock = rig.lock_journal().await?;
    rig.begin_order();
    rig.wait_finding(kind.pick("the journal is locked by session", "lock"))
        .await?;
    rig.unlock(lock).await?;
    rig.wait_healthy().await?;

    let holder = kind.pick(
        "select value from triumvir_participant where key = 'holder'",
        "select value from triumvir_participant where `key` = 'holder'",
    );
    let save = "create table state as select * from triumvir_participant; \
        create table branches as select * from triumvir_journal";
    let replace = "begin; delete from triumvir_participant; delete from triumvir_journal; \
        insert into triumvir_participant select * from state; insert into triumvir_journal select * from branches; commit";
    rig.sql(save).await?;
    let saved = rig.sql(holder).await?;
    triumvir_tests::wait("the holder's next probe", async || {
        Ok((rig.sql(holder).await? != saved).then_some(()).ok_or(()))
    })
    .await?;
    for damage in [replace, "truncate table triumvir_journal"] {
        rig.wait_commit().await?;
        rig.wait_all_ended().await?;
        rig.sql(damage).await?;
        rig.wait_down("emptied or replaced").await?;
        let shown = rig.command(&["journal", "show", "stock"]).await?;
        ensure!(
            shown["lost"] == json!([]) && shown["to_check"] != json!([]),
            "{shown}"
        );
        rig.command(&["journal", "go-on", "stock", "--because", "test"])
            .await?;
        rig.wait_finding("its journal was given up").await?;
        rig.command(&["participant", "acknowledge", "stock", "--because", "test"])
            .await?;
        rig.wait_healthy().await?;
    }
    rig.audit().await
}

macro_rules! with_each_server {
    ($($test:ident),*) => {$(
        mod $test {
            #[tokio::test(flavor = "multi_thread")]
            async fn postgres() -> anyhow::Result<()> {
                super::$test(super::Kind::Postgres).await
            }

            #[tokio::test(flavor = "multi_thread")]
            async fn mariadb() -> anyhow::Result<()> {
                super::$test(super::Kind::Mariadb).await
            }
        }
    )*};
}
pub(crate) use with_each_server;

with_each_server!(new_connections_fail, writes_fail, the_journal_is_changed);
