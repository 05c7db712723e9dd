//! What the result of a lane depends on: its steps, the files that it reads, and the compiler.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::os::unix::fs::PermissionsExt as _;

use super::{Lane, Table};
use crate::process::{self, root};

/// A hash for each part of a lane's inputs, by the name of that part.
pub(super) type Inputs = BTreeMap<String, u64>;

/// The name for the files that are in no area. Every lane reads them, unless it lists its files.
const SHARED: &str = "shared files";

/// The hashes of the checkout at one moment.
pub(super) struct Files {
    by_path: BTreeMap<String, u64>,
    areas: Inputs,
    environment: u64,
}

impl Files {
    pub(super) fn read(table: &Table) -> anyhow::Result<Self> {
        let files = process::project_files()?.into_iter().map(|file| {
            let path = root().join(&file);
            let mode = path.metadata().map(|it| it.permissions().mode() & 0o100);
            let content = (std::fs::read(&path).ok(), path.read_link().ok(), mode.ok());
            (file.to_string_lossy().into_owned(), hash(&content))
        });
        // These variables choose other servers, or change what a test does.
        let variables = std::env::vars_os();
        let variables =
            variables.filter(|(name, _)| name.to_string_lossy().starts_with("TRIUMVIR_"));
        let variables: BTreeMap<_, _> = variables.collect();
        let environment = hash(&(process::rustc(&["--version"])?, variables));
        Ok(Self::of(table, &files.collect(), environment))
    }

    fn of(table: &Table, files: &BTreeMap<String, u64>, environment: u64) -> Self {
        let mut areas = Inputs::new();
        for (path, content) in files {
            let sum = areas.entry(area_of(table, path).to_owned()).or_default();
            *sum = hash(&(*sum, path, content));
        }
        Self {
            by_path: files.clone(),
            areas,
            environment,
        }
    }

    pub(super) fn inputs_of(&self, lane: &Lane) -> Inputs {
        let mut inputs = self.areas.clone();
        if let Some(reads) = &lane.reads {
            inputs.retain(|area, _| area == SHARED || reads.contains(area));
        }
        if let Some(ends) = &lane.only {
            let is_read = |path: &str| {
                ends.iter()
                    .any(|end| path.starts_with(end) || path.ends_with(end))
            };
            let read: Vec<_> = self
                .by_path
                .iter()
                .filter(|(path, _)| is_read(path))
                .collect();
            inputs = Inputs::from([("its files".into(), hash(&read))]);
        }
        inputs.insert("its steps".into(), hash(&format!("{:?}", lane.steps)));
        inputs.insert("compiler or variables".into(), self.environment);
        inputs
    }
}

/// The longest beginning that fits decides.
fn area_of<'a>(table: &'a Table, path: &str) -> &'a str {
    let areas = table.areas.iter();
    let starts = areas.flat_map(|(area, starts)| starts.iter().map(move |start| (area, start)));
    let fitting = starts.filter(|(_, start)| path.starts_with(*start));
    let longest = fitting.max_by_key(|(_, start)| start.len());
    longest.map_or(SHARED, |(area, _)| area)
}

/// The algorithm may change with the compiler, whose version is an input anyway.
pub(super) fn hash(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: &str = "areas = { manual = ['pages/'], examples = ['pages/examples/'] }
        lane = [
            { name = 'all', tier = 'gate', steps = [{ tests = 'a' }] },
            { name = 'examples', tier = 'gate', steps = [{ tests = 'b' }], reads = ['examples'] },
            { name = 'manual', tier = 'gate', steps = [{ tests = 'c' }], reads = ['manual'] },
            { name = 'go', tier = 'gate', steps = [{ tests = 'e' }], only = ['go/', '.go'] },
        ]";

    fn inputs(table: &str, files: &[(&str, u64)]) -> Vec<(String, Inputs)> {
        let table = Table::parse(table).unwrap();
        let files = files.iter().map(|(path, sum)| ((*path).to_owned(), *sum));
        let files = Files::of(&table, &files.collect(), 0);
        let of = |lane: &Lane| (lane.name.clone(), files.inputs_of(lane));
        table.lanes.iter().map(of).collect()
    }

    #[test]
    fn a_change_reaches_exactly_the_lanes_that_read_it() {
        let page = ("pages/a.md", 1);
        let before = inputs(TABLE, &[page]);
        let stale = |table: &str, files: &[(&str, u64)]| {
            let changed = inputs(table, files)
                .into_iter()
                .filter(|it| !before.contains(it));
            changed.map(|(name, _)| name).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(stale(TABLE, &[page]), "");
        assert_eq!(stale(TABLE, &[("pages/a.md", 2)]), "all manual");
        assert_eq!(stale(TABLE, &[("pages/renamed.md", 1)]), "all manual");
        assert_eq!(stale(TABLE, &[]), "all manual");
        assert_eq!(
            stale(TABLE, &[page, ("pages/examples/a", 1)]),
            "all examples"
        );
        assert_eq!(stale(TABLE, &[page, ("new", 1)]), "all examples manual");
        for path in ["go/go.mod", "pages/a.go"] {
            assert!(stale(TABLE, &[page, (path, 1)]).ends_with(" go"));
        }
        assert_eq!(stale(&TABLE.replace("'b'", "'d'"), &[page]), "examples");
    }
}
