//! Lists the code that is compiled into the program. The bill of materials and the licences are made from this list.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use serde_json::Value;

use super::{licenses, native};
use crate::dist::{self, DEPENDENCIES, STATIC};
use crate::process::{self, RELEASE, TRIUMVIR, cargo_command};

/// A crate, or a library of another kind.
#[derive(Default)]
pub(super) struct Component {
    pub(super) name: String,
    pub(super) version: String,
    /// An expression of SPDX.
    pub(super) license: String,
    pub(super) authors: Vec<String>,
    /// The files with its licences and notices. The project's own crates have none.
    pub(super) texts: Vec<PathBuf>,
    /// The package URLs of the components that it contains.
    pub(super) uses: BTreeSet<String>,
    /// A text that each program with this version of the component has.
    pub(super) mark: Option<String>,
}

/// The components by their package URL.
pub(crate) struct Contents(pub(super) BTreeMap<String, Component>);

/// A package URL. `kind` includes the namespace.
pub(super) fn purl(kind: &str, name: &str, version: &str) -> String {
    format!("pkg:{kind}/{name}@{}", version.replace('+', "%2B"))
}

impl Contents {
    /// Asks cargo, with the features of the packed build. Macros and build scripts are not part of the program.
    pub(crate) fn read() -> anyhow::Result<Self> {
        let packages = dist::crates()?;
        let mut tree = cargo_command();
        tree.args(["tree", "--locked", "--package", TRIUMVIR.0])
            .args(RELEASE)
            .args(STATIC);
        tree.args([
            "--edges=normal,no-proc-macro",
            "--prefix=depth",
            "--format= {p}",
            "--color=never",
        ]);
        let mut all: BTreeMap<String, Component> = BTreeMap::new();
        let mut above: Vec<String> = Vec::new();
        for line in process::output(&mut tree)?.lines() {
            let [depth, name, version, ..] = line.split(' ').collect::<Vec<_>>()[..] else {
                anyhow::bail!("cargo tree has printed {line:?}");
            };
            let version = version.trim_start_matches('v');
            let id = purl("cargo", name, version);
            above.truncate(depth.parse()?);
            if let Some(user) = above.last().and_then(|user| all.get_mut(user)) {
                user.uses.insert(id.clone());
            }
            if !all.contains_key(&id) {
                let is_it =
                    |package: &&Value| package["name"] == name && package["version"] == version;
                let package = packages
                    .iter()
                    .find(is_it)
                    .context("cargo metadata lacks it");
                let inside = package.and_then(|package| {
                    Ok((of_crate(package)?, native::inside(package, &packages)?))
                });
                let (mut component, inside) =
                    inside.with_context(|| format!("{name} {version}"))?;
                component
                    .uses
                    .extend(inside.iter().map(|(id, _)| id.clone()));
                all.extend(inside);
                all.insert(id.clone(), component);
            }
            above.push(id);
        }
        let runtime = native::runtime()?;
        let program = all.get_mut(&above[0]).context("the tree has a root")?;
        program
            .uses
            .extend(runtime.iter().map(|(id, _)| id.clone()));
        all.extend(runtime);
        Ok(Self(all))
    }

    /// Checks this list against the text of a program: the versions of its libraries, and the source files that it names.
    pub(super) fn check(&self, program: &str) -> anyhow::Result<()> {
        for Component {
            name,
            version,
            mark,
            ..
        } in self.0.values()
        {
            let is_there = mark.as_ref().is_none_or(|mark| program.contains(mark));
            ensure!(is_there, "it lacks {name} {version}");
        }
        let listed: BTreeSet<_> = self
            .0
            .values()
            .map(|one| format!("{}-{}", one.name, one.version))
            .collect();
        let start = format!("{DEPENDENCIES}/");
        let named = program
            .split(&start)
            .skip(1)
            .filter_map(|rest| Some(rest.split_once('/')?.0));
        let is_crate = |name: &&str| {
            name.contains('.')
                && name
                    .chars()
                    .all(|c| c.is_ascii_alphanumeric() || "-_.+".contains(c))
        };
        let named: BTreeSet<_> = named.filter(is_crate).collect();
        ensure!(!named.is_empty(), "it names no crate in {start}");
        let others: Vec<_> = named
            .into_iter()
            .filter(|name| !listed.contains(*name))
            .collect();
        ensure!(others.is_empty(), "it also has {}", others.join(", "));
        Ok(())
    }

    /// Writes the licences of the project and of all components into a directory.
    pub(crate) fn write_licenses(&self, directory: &Path) -> anyhow::Result<()> {
        licenses::write(self, directory)
    }
}

fn of_crate(package: &Value) -> anyhow::Result<Component> {
    let text = |key: &str| {
        package[key]
            .as_str()
            .with_context(|| format!("it states no {key}"))
    };
    // Old crates write a slash for OR.
    let license = text("license")?
        .split('/')
        .map(str::trim)
        .collect::<Vec<_>>()
        .join(" OR ");
    let texts = match package["source"].is_null() {
        true => Vec::new(),
        false => licenses::of_crate(
            dist::sources(package)?,
            &license,
            !native::carries_library(text("name")?),
        )?,
    };
    Ok(Component {
        name: text("name")?.to_owned(),
        version: text("version")?.to_owned(),
        authors: serde_json::from_value(package["authors"].clone())?,
        license,
        texts,
        ..Component::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_with_other_contents_is_refused() {
        let component = |name: &str, mark: Option<&str>| Component {
            name: name.to_owned(),
            version: "1.0.0".to_owned(),
            mark: mark.map(str::to_owned),
            ..Component::default()
        };
        let all = [component("a", None), component("ssl", Some("SSL 1.0.0"))];
        let contents = Contents(all.into_iter().map(|one| (one.name.clone(), one)).collect());
        let error = |program| contents.check(program).unwrap_err().to_string();
        contents
            .check("SSL 1.0.0/dependencies/a-1.0.0/src/lib.rs")
            .unwrap();
        assert_eq!(
            error("SSL 2.0.0/dependencies/a-1.0.0/src/lib.rs"),
            "it lacks ssl 1.0.0"
        );
        assert_eq!(
            error("SSL 1.0.0/dependencies/a-1.0.1/src/lib.rs"),
            "it also has a-1.0.1"
        );
        assert_eq!(error("SSL 1.0.0"), "it names no crate in /dependencies/");
    }
}
