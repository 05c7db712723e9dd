//! Invalid input on the command line: exit status, error code, and whether anything was applied.

use anyhow::{Context as _, ensure};
use triumvir_client::draw_txn;
use triumvir_tests::System;

use super::{ANCIENT, FAR_AHEAD, horizon_moves};

/// Arguments, expected error code, exit status, and a word of the message.
type Refusal<'a> = (&'a [&'a str], &'a str, i32, &'a str);

/// Proves: the cluster refuses an invalid request with its error code and exit status, and applies
/// nothing.
#[tokio::test(flavor = "multi_thread")]
async fn a_bad_command_gets_its_error_code() -> anyhow::Result<()> {
    let system = System::start().await?;
    let id = draw_txn().to_string();
    let right = ["--at", "orders", "put:top:=9223372036854775807", "put:t=x"];
    let bottom = ["put:bottom:=-9223372036854775808"];
    let first = [&["commit", "--id", &id][..], &right, &bottom].concat();
    let output = system.run(&first).await?;
    ensure!(output.status == Some(0), "{output:?}");
    let ahead = FAR_AHEAD.to_string();
    let cases: &[Refusal<'_>] = &[
        (&["--at", "nobody", "put:a=1"], "TV0006", 5, "nobody"),
        (
            &["--at", "orders", "put:a=1", "--at", "nobody", "put:a=1"],
            "TV0006",
            5,
            "nobody",
        ),
        (
            &["--id", &id, "--at", "orders", "put:a=1"],
            "TV0003",
            5,
            "different transaction",
        ),
        (
            &["--id", &ahead, "--at", "orders", "put:a=1"],
            "TV0005",
            5,
            "ahead",
        ),
        (
            &["--at", "orders", "put:a=1", "add:top=1"],
            "TV0030",
            3,
            "overflow",
        ),
        (
            &["--at", "orders", "put:a=1", "add:bottom=-1"],
            "TV0030",
            3,
            "overflow",
        ),
        (
            &["--at", "orders", "put:a=1", "add:t=1"],
            "TV0030",
            3,
            "integer",
        ),
    ];
    for (line, code, exit, word) in cases {
        let output = system.run(&[&["commit"], *line].concat()).await?;
        let error = output.expect_error(*exit, code, Some("not-applied"));
        let error = error.with_context(|| format!("{line:?}"))?;
        ensure!(error.message.contains(word), "{line:?}: {error:?}");
    }
    ensure!(system.run(&["outcome", &id]).await?.status == Some(0));
    ensure!(system.value("orders", "a").await?.is_none());
    system.check_commit().await
}

/// Proves: the command refuses invalid input itself if it can check it without a cluster. The exit
/// status is 2 if the input cannot be parsed. Otherwise, the error code is the one that the cluster
/// would return.
#[tokio::test(flavor = "multi_thread")]
async fn a_bad_document_gets_its_error_code() -> anyhow::Result<()> {
    let system = System::start().await?;
    let unreadable: &[(&[&str], &str)] = &[
        (&["--at", "orders", "frob:a"], "frob"),
        (&["--at", "orders", "put:a"], "put:KEY"),
        (&["--at", "orders", "add:a=9223372036854775808"], "add:a"),
        (&["--at", "orders", "add:a=many"], "many"),
        (&["--id", "7", "--at", "orders", "put:a=1"], "--id"),
        (&["--file", "/nowhere/at/all"], "/nowhere/at/all"),
        (&[], "--at"),
    ];
    for (line, word) in unreadable {
        let output = system.run(&[&["commit"], *line].concat()).await?;
        ensure!(output.status == Some(2), "{line:?}: {output:?}");
        ensure!(output.stderr.contains(word), "{line:?}: {output:?}");
    }
    for document in ["", "{", "[]", r#"{"parts": [{"at": "orders"}], "x": 1}"#] {
        let output = system.commit_document(document, &[]).await?;
        ensure!(output.status == Some(2), "{document:?}: {output:?}");
    }
    let part = |at: &str, values: usize| {
        let value = "v".repeat(1_000_000);
        let puts =
            (0..values).map(|n| format!(r#"{{"put": {{"key": "a{n}", "value": "{value}"}}}}"#));
        let puts: Vec<_> = puts.collect();
        format!(r#"{{"at": "{at}", "operations": [{}]}}"#, puts.join(","))
    };
    let document = |parts: &[String]| format!(r#"{{"parts": [{}]}}"#, parts.join(","));
    let too_much: Vec<_> = (0..6).map(|n| part(&format!("p{n}"), 2)).collect();
    let too_many: Vec<_> = (0..65).map(|n| part(&format!("p{n}"), 0)).collect();
    let cases = [
        (document(&[]), "TV0008"),
        (document(&[part("orders", 3)]), "TV0010"),
        (document(&too_much), "TV0011"),
        (document(&too_many), "TV0009"),
    ];
    for (document, code) in cases {
        let output = system.commit_document(&document, &[]).await?;
        output.expect_error(5, code, Some("not-applied"))?;
    }
    ensure!(system.value("orders", "a0").await?.is_none());
    system.check_commit().await
}

/// Proves: an id below the horizon starts no transaction, and its outcome is reported as unknown.
#[tokio::test(flavor = "multi_thread")]
async fn an_expired_id_has_an_unknown_outcome() -> anyhow::Result<()> {
    let mut system = System::start().await?;
    horizon_moves(&mut system).await?;
    let old = ANCIENT.to_string();
    let line = ["commit", "--id", &old, "--at", "orders", "put:a=1"];
    let output = system.run(&line).await?;
    output.expect_error(4, "TV0004", Some("unknown"))?;
    for line in [
        &["outcome", &old][..],
        &["outcome", &old, "--decide"],
        &["abort", &old],
    ] {
        let output = system.run(line).await?;
        ensure!(output.status == Some(4), "{line:?}: {output:?}");
    }
    ensure!(system.value("orders", "a").await?.is_none());
    system.check_commit().await
}
