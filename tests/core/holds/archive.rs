//! A backup point is reported only if it is in the archive.

use anyhow::ensure;
use triumvir_testkit::Postgres;
use triumvir_tests::{CommandOutput, Setup, System};

async fn point(system: &System, server: &Postgres) -> anyhow::Result<CommandOutput> {
    let at = format!("--at=orders={}", server.url("postgres"));
    system.run(&["backup", "point", "nightly", &at]).await
}

/// Proves: `triumvir backup point` fails if archiving is off or fails. When it succeeds, the archive has the point.
#[tokio::test(flavor = "multi_thread")]
async fn a_reported_point_is_in_the_archive() -> anyhow::Result<()> {
    // The command needs only the name of a participant from the cluster.
    let setup = Setup::clear_text().replicas_with(&["--hold-max", "1h"]);
    let system = System::start_with(setup).await?;
    let mut server = Postgres::start(&[]).await?;
    let failing = [("archive_mode", "on"), ("archive_command", "false")];
    // In the data directory, and only the names of points.
    let working = [(
        "archive_command",
        "grep -ao nightly-[-0-9TZa-f]* %p >> archive; true",
    )];
    for (status, words, next) in [
        (2, "archive_mode is off", &failing[..]),
        (1, "fails to archive", &working[..]),
    ] {
        let refused = point(&system, &server).await?;
        let is_said = refused.stdout.is_empty() && refused.stderr.contains(words);
        ensure!(refused.status == Some(status) && is_said, "{refused:?}");
        server.stop().await?;
        server.configure(next)?;
        server.restart().await?;
    }
    let made = point(&system, &server).await?;
    ensure!(made.status == Some(0), "{made:?}");
    let made: serde_json::Value = serde_json::from_str(&made.stdout)?;
    let name = made["point"].as_str().unwrap_or("no point");
    let read = format!("select position('{name}' in pg_read_binary_file('archive')) > 0");
    ensure!(server.psql("postgres", &[&read]).await? == "t", "{made}");
    Ok(())
}
