//! Backups that go through pipes.

use anyhow::ensure;
use tokio::process::Command;
use triumvir_tests::{System, binary, remove_variables};

/// Each line runs in a shell, with `tv` as the program and `save` as `tv backup save`, and prints these words.
const LINES: [(&str, &str); 6] = [
    ("save - | tv backup inspect -", "orders"),
    ("save /dev/fd/1 > file && tv backup inspect file", "orders"),
    (
        "save /dev/fd/3 3>&1 > /dev/null | tv backup inspect /dev/fd/0",
        "orders",
    ),
    (
        "ln -s file link && : > file && save link && test -L link && tv backup inspect file",
        "orders",
    ),
    ("save - 2>&1 > /dev/full || echo failed", "failed"),
    ("echo files: $(ls)", "files: file link\n"),
];

/// Proves: `-`, pipes and links get the whole backup and nothing else, and no file is made in their place.
#[tokio::test(flavor = "multi_thread")]
async fn a_backup_is_written_to_pipes_and_read_from_them() -> anyhow::Result<()> {
    let system = System::start_clear_text().await?;
    let folder = tempfile::tempdir()?;
    let functions = r#"tv() { "$TV" "$@"; }; save() { tv backup save "$1" $OPTIONS; }"#;
    for (line, words) in LINES {
        let mut shell = Command::new("sh");
        remove_variables(&mut shell);
        shell.args(["-c", &format!("{functions}; {line}")]);
        shell.env("OPTIONS", system.cluster.command_options()?.join(" "));
        let output = shell.env("TV", binary()).current_dir(&folder).output();
        let output = output.await?;
        let is_said = String::from_utf8_lossy(&output.stdout).contains(words);
        ensure!(output.status.success() && is_said, "{line}: {output:?}");
    }
    Ok(())
}
