//! Compares the library crates, from the JSON that rustdoc writes for each.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context as _, ensure};

use super::items::{Crates, Items};
use super::{directory, once};
use crate::process::{self, root, run};
use crate::tools;

/// The crates whose interface stays. All others are internal.
const STABLE: [&str; 4] = [
    "triumvir_adapter",
    "triumvir_client",
    "triumvir_messages",
    "triumvir_participant",
];

/// These have no items for others. The simulator would also turn on the feature `mutants`, which adds items.
const LEFT_OUT: [&str; 5] = [
    "triumvir-benches",
    "triumvir-features",
    "triumvir-simulation",
    "triumvir-tests",
    "xtask",
];

/// cargo-semver-checks also wants the items that are not public.
const RUSTDOC: &str = "-Zunstable-options --output-format=json --document-private-items --document-hidden-items --cap-lints=allow";

/// The C libraries of Kafka's client. rustdoc links nothing, so their build scripts need not run.
const UNBUILT: [&str; 3] = ["rdkafka", "z", "zstd"];

pub(super) fn compare_items(earlier: &Path) -> anyhow::Result<()> {
    let [earlier, today] = document_both(earlier)?;
    let (earlier, today) = (Crates::read(&earlier)?, Crates::read(&today)?);
    let (mut findings, mut stable) = (Vec::new(), BTreeSet::new());
    for name in STABLE {
        let released = earlier.items(name, true);
        ensure!(!released.is_empty(), "no item of {name} was found");
        let items = today.items(name, true);
        findings.extend(breaks(&released, &items));
        stable.extend(items.keys().filter_map(|path| member(path)));
    }
    for name in today.names().filter(|name| !STABLE.contains(name)) {
        let mut items = today.items(name, false);
        // A type that a stable crate re-exports may grow.
        items.retain(|path, _| member(path).is_none_or(|member| !stable.contains(&member)));
        findings.extend(additions(&earlier.items(name, true), &items));
    }
    ensure!(findings.is_empty(), "{}", findings.join("\n"));
    Ok(())
}

/// `Type::member`, for the path `krate::Type::member`.
fn member(path: &str) -> Option<String> {
    let (_, inner) = path.split_once("::")?;
    inner.contains("::").then(|| inner.to_owned())
}

fn breaks(earlier: &Items, today: &Items) -> Vec<String> {
    let check = |(path, shape): (&String, &String)| match today.get(path) {
        None => Some(format!("{path} is no longer public")),
        Some(now) if !shape.is_empty() && now != shape => Some(format!("{path} has changed")),
        Some(_) => None,
    };
    earlier.iter().filter_map(check).collect()
}

fn additions(earlier: &Items, today: &Items) -> Vec<String> {
    let is_new = |path: &str| today.contains_key(path) && !earlier.contains_key(path);
    let is_in_new = |path: &str| path.rsplit_once("::").is_some_and(|(of, _)| is_new(of));
    // A derived trait cannot be hidden.
    let paths = today.keys().filter(|path| !path.contains(" impl "));
    let new = paths.filter(|path| is_new(path) && !is_in_new(path));
    new.map(|path| {
        format!("{path} is new in an internal crate: make it private, or add #[doc(hidden)]")
    })
    .collect()
}

pub(super) fn check_semver(earlier: &Path) -> anyhow::Result<()> {
    let tool = tools::cargo_tool("cargo-semver-checks")?;
    let [earlier, today] = document_both(earlier)?;
    let is_broken = |name: &&str| {
        let file = format!("{name}.json");
        let mut check = process::command(&tool);
        check.args(["semver-checks", "--release-type", "minor"]);
        check.arg("--baseline-rustdoc").arg(earlier.join(&file));
        run(check.arg("--current-rustdoc").arg(today.join(&file))).is_err()
    };
    let broken: Vec<_> = STABLE.into_iter().filter(is_broken).collect();
    ensure!(broken.is_empty(), "it fails for {}", broken.join(", "));
    Ok(())
}

/// Returns the directories with the earlier files and today's. The earlier ones are kept for each compiler.
fn document_both(earlier: &Path) -> anyhow::Result<[PathBuf; 2]> {
    let target = directory().join("rust");
    let compiler = process::rustc(&["--version"])?;
    let compiler = compiler.split(' ').nth(1).context("rustc has no version")?;
    let kept = earlier.with_file_name(format!("rustdoc-{compiler}"));
    once(&kept, |partial| {
        // With today's versions, most dependencies are checked only once.
        fs::copy(root().join("Cargo.lock"), earlier.join("Cargo.lock"))?;
        // cargo would take the crates of one revision for those of the other.
        clean(&target)?;
        let copied = document(earlier, &target, &[]).and_then(|()| {
            for file in fs::read_dir(target.join("doc"))? {
                let file = file?;
                fs::copy(file.path(), partial.join(file.file_name()))?;
            }
            Ok(())
        });
        clean(&target).and(copied)
    })?;
    // cargo never finds JSON up to date, and two steps need it.
    static IS_DOCUMENTED: AtomicBool = AtomicBool::new(false);
    if !IS_DOCUMENTED.load(Ordering::Relaxed) {
        super::empty(&target.join("doc"))?;
        document(&root(), &target, &["--locked"])?;
        IS_DOCUMENTED.store(true, Ordering::Relaxed);
    }
    Ok([kept, target.join("doc")])
}

/// Removes what was built of the workspace's own crates.
fn clean(target: &Path) -> anyhow::Result<()> {
    if !target.exists() {
        return Ok(());
    }
    super::empty(&target.join("doc"))?;
    let mut clean = process::cargo_command();
    clean.args(["clean", "--quiet", "--workspace", "--target-dir"]);
    run(clean.arg(target))
}

fn document(source: &Path, target: &Path, options: &[&str]) -> anyhow::Result<()> {
    let host = process::rustc(&["--print", "host-tuple"])?;
    let mut doc = process::cargo_command();
    doc.args(["doc", "--workspace", "--lib", "--no-deps"]);
    doc.args(LEFT_OUT.map(|name| format!("--exclude={name}")));
    doc.args(UNBUILT.map(|links| format!("--config=target.{host}.{links}.rustc-link-lib=[]")));
    doc.args(options).arg("--target-dir").arg(target);
    // JSON is still an unstable output of rustdoc.
    doc.env("RUSTC_BOOTSTRAP", "1").env("RUSTDOCFLAGS", RUSTDOC);
    run(doc.current_dir(source))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn items(items: &[(&str, &str)]) -> Items {
        let owned = |(path, shape): &(&str, &str)| ((*path).to_owned(), (*shape).to_owned());
        items.iter().map(owned).collect()
    }

    #[test]
    fn breaks_and_outermost_additions_are_named() {
        let earlier = items(&[("c::A", ""), ("c::f", "u8"), ("c::gone", "")]);
        let today = items(&[
            ("c::A", "x"),
            ("c::A impl Clone", ""),
            ("c::A::x", "u8"),
            ("c::B", ""),
            ("c::B::y", "u8"),
            ("c::f", "u16"),
        ]);
        let found = breaks(&earlier, &today);
        assert_eq!(found, ["c::f has changed", "c::gone is no longer public"]);
        let found = additions(&earlier, &today);
        let paths = found.iter().filter_map(|line| line.split(' ').next());
        assert_eq!(paths.collect::<Vec<_>>(), ["c::A::x", "c::B"]);
    }
}
