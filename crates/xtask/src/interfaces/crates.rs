//! Compares the library crates, from the JSON that rustdoc writes for each.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context as _, ensure};

use super::items::{Crates, Items, breaks};
use super::{directory, once};
use crate::process::{self, root, run};
use crate::{build, tools};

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

/// The items of a release.
pub(super) struct Listing {
    pub(super) stable: Items,
    /// These have no shapes, because they may change. They only tell which items are new.
    pub(super) internal: Items,
}

impl Listing {
    pub(super) fn of(crates: &Crates) -> anyhow::Result<Self> {
        let mut stable = Items::new();
        for name in STABLE {
            let items = crates.items(name, true);
            ensure!(!items.is_empty(), "no item of {name} was found");
            stable.extend(items);
        }
        let paths = internal(crates, true).into_keys();
        let paths = paths.filter(|path| !path.contains(" impl "));
        let internal = paths.map(|path| (path, String::new())).collect();
        Ok(Self { stable, internal })
    }

    pub(super) fn compare(&self, today: &Crates) -> anyhow::Result<()> {
        let stable = Self::of(today)?.stable;
        let members: BTreeSet<_> = stable.keys().filter_map(|path| member(path)).collect();
        let mut internal = internal(today, false);
        // A type that a stable crate re-exports may grow.
        internal.retain(|path, _| member(path).is_none_or(|member| !members.contains(&member)));
        let findings = [
            breaks(&self.stable, &stable),
            additions(&self.internal, &internal),
        ]
        .concat();
        ensure!(findings.is_empty(), "{}", findings.join("\n"));
        Ok(())
    }
}

fn internal(crates: &Crates, follows: bool) -> Items {
    let names = crates.names().filter(|name| !STABLE.contains(name));
    names.flat_map(|name| crates.items(name, follows)).collect()
}

/// The crates in the program that `cargo install` builds. [`build::check_install`] has checked the same dependencies.
pub(super) fn of_install() -> anyhow::Result<Crates> {
    let target = root().join("target");
    super::empty(&target.join("doc"))?;
    let options = [["--locked", "--exclude=triumvir-model"], process::RELEASE];
    document(&root(), &target, options.as_flattened())?;
    Crates::read(&target.join("doc"))
}

pub(super) fn compare_items(earlier: &Path) -> anyhow::Result<()> {
    let [earlier, today] = document_both(earlier)?;
    Listing::of(&Crates::read(&earlier)?)?.compare(&Crates::read(&today)?)
}

/// `Type::member`, for the path `krate::Type::member`.
fn member(path: &str) -> Option<String> {
    let (_, inner) = path.split_once("::")?;
    inner.contains("::").then(|| inner.to_owned())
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
    let mut doc = process::cargo_command();
    doc.args(["doc", "--workspace", "--lib", "--no-deps"]);
    doc.args(LEFT_OUT.map(|name| format!("--exclude={name}")));
    doc.args(build::without_c_libraries()?);
    doc.args(options).arg("--target-dir").arg(target);
    doc.env("RUSTDOC", root().join("crates/xtask/rustdoc.sh"));
    doc.env("RUSTDOCFLAGS", RUSTDOC);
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
        assert_eq!(
            found,
            ["c::f was `u8`, and is `u16`", "c::gone is no longer public"]
        );
        let found = additions(&earlier, &today);
        let paths = found.iter().filter_map(|line| line.split(' ').next());
        assert_eq!(paths.collect::<Vec<_>>(), ["c::A::x", "c::B"]);
    }
}
