//! A replica that hangs: its port accepts connections, and nothing answers.

use triumvir_tests::{System, wait};

/// Proves: commands ask another replica, and blame no participant.
#[tokio::test(flavor = "multi_thread")]
async fn commands_go_on_without_a_replica_that_hangs() -> anyhow::Result<()> {
    let mut system = System::start().await?;
    let (_, followers) = system.roles().await?;
    system.freeze(&followers[0]).await?;
    for line in [
        "commit --at orders put:a=1 --at stock put:a=1",
        "kv get --at stock a",
        "participant orphans stock",
    ] {
        let line: Vec<_> = line.split(' ').collect();
        system.run_ok(&line).await?;
    }
    // On a slow machine, a participant can really be late.
    let list = async || {
        let notes = system.run_ok(&["list"]).await?.stderr;
        Ok(notes.is_empty().then_some(()).ok_or(notes))
    };
    wait("a list without notes", list).await
}
