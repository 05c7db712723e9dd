//! Says which lints and tests a changed path needs. A path that is not named here needs the whole gate.

use std::collections::BTreeSet;
use std::fmt;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Lint {
    Rust,
    Python,
    Go,
    Node,
}

/// Stands for the tests of the packages for Java, which Maven runs.
const JAVA: &str = "java";

const PYTHON: &str = "test(/^(clients::python|brokers::receiving)::/) | test(/^readme::|^clients::(plain|defaults)::python/)";
const GO: &str = "test(/^clients::languages::(go_|together::|parts::go|careless::go)/) | test(/^clients::(plain|defaults)::go/)";
const NODE: &str = "test(/^clients::languages::(node_|together::|parts::node|careless::node)/) | test(/^clients::(plain|defaults)::node/)";
const RUST: &str = "test(/^clients::(rust::|grpc_examples::|languages::careless::rust)/)";
const README: &str = "test(/^readme::/)";
/// The tests that run the files in `docs/examples`, or programs that import them.
const EXAMPLES: &str = "test(/^(clients::(python|languages)|brokers::(example|receiving|shipping)|core::service|databases::(postgres::(example|frameworks)|mariadb::point)|operations::(chaos::kinds|conformance))::/)";

/// The beginnings of paths, and their tests. The first row that fits counts. The crates that all others build on have no row.
#[rustfmt::skip]
const ROWS: &[(&str, &[&str])] = &[
    ("crates/triumvir-postgres/", &["package(=triumvir-postgres) | binary(=main_job)",
        "test(/^databases::(postgres|hosted|copies::(postgres|tables|moves))::|^operations::conformance::.*postgres|^released::journals::/) - test(::frameworks::)"]),
    ("crates/triumvir-mariadb/", &["package(=triumvir-mariadb)", "test(/^databases::(copies::)?mariadb::|^operations::conformance::.*mysql|^released::journals::/)"]),
    ("crates/triumvir-kafka/", &["package(=triumvir-kafka) | test(kafka)"]),
    ("crates/triumvir-activemq/", &["package(=triumvir-activemq) | test(/activemq|artemis/)"]),
    ("crates/triumvir-nats/", &["package(=triumvir-nats) | test(/nats|^brokers::limits::|^databases::copies::messages::/)"]),
    ("crates/triumvir-rabbitmq/", &["package(=triumvir-rabbitmq) | test(rabbitmq)"]),
    ("crates/triumvir-outbox/", &["package(=triumvir-outbox) | test(outbox)"]),
    ("crates/triumvir-redis/", &["package(=triumvir-redis) | test(/redis|valkey/)"]),
    ("crates/triumvir-webhook/", &["package(=triumvir-webhook) | test(webhook)"]),
    ("crates/triumvir-service/", &["package(=triumvir-service) | test(/^(core|databases::copies)::service::|^operations::conformance::.*service|^brokers::webhook::/)"]),
    ("crates/triumvir-console/", &["package(=triumvir-console) | test(/^operations::console::/)"]),
    ("crates/triumvir-conformance/", &["package(=triumvir-conformance) | test(conformance)"]),
    ("crates/triumvir-demo/", &["package(=triumvir-demo) | test(/^demo::/)"]),
    ("crates/triumvir-simulation/", &["package(=triumvir-simulation)"]),
    ("crates/xtask/src/", &["package(=xtask)"]),

    ("clients/python/", &[PYTHON]),
    ("clients/go/", &[GO]),
    ("clients/node/", &[NODE]),
    ("clients/java/", &[JAVA]),
    ("clients/rust/", &[RUST]),
    ("clients/answers.json", &[PYTHON, GO, NODE, JAVA, RUST]),
    ("clients/statements.json", &[PYTHON, GO, NODE, JAVA, RUST]),
    ("clients/workers.json", &[PYTHON, GO, NODE, JAVA, RUST]),

    ("tests/main_job", &["binary(=main_job)"]),
    ("benches/", &["package(=triumvir-benches) | test(/^clients::patterns::/)"]),
    ("deploy/", &["test(/^operations::(deploy|helm|kubernetes|recovery)::/) | test(/^(brokers|databases::postgres)::example::/)"]),

    ("docs/examples/README.md", &[]),
    ("docs/examples/grpc/", &[RUST]),
    ("docs/examples/", &[EXAMPLES, README, JAVA]),
    ("docs/errors/", &["package(=triumvir-wire)"]),
    ("docs/run/alerts.md", &["test(/^operations::deploy::/)"]),
    ("docs/use/go.md", &["test(languages::go_with_postgres)"]),
    ("docs/use/node.md", &["test(languages::node_with_postgres)"]),
    ("docs/use/drivers-go.md", &["test(languages::go_with_postgres)"]),
    ("docs/use/drivers-node.md", &["test(languages::node_with_postgres)"]),
    ("docs/use/drivers-python.md", &["test(python::the_package_for_python)"]),
    ("docs/use/fastapi.md", &["test(python::the_package_for_python)"]),
    ("docs/use/receiving.md", &["test(python::the_package_for_python)"]),
    ("docs/use/development.md", &[README]),
    ("docs/use/outbox.md", &[README]),
    ("docs/use/sagas.md", &[README]),
    ("docs/use/services.md", &[README]),
    ("docs/tutorial.md", &[README]),
    ("docs/reference/", &["test(interfaces_of_a_release)"]),
    ("README.md", &[README]),
    ("docs/", &[]),
    ("CHANGELOG.md", &[]),
    ("CONTRIBUTING.md", &[]),
    ("SECURITY.md", &[]),
];

/// The rooms of `tests/`. A file in one of them selects the whole room, whose modules share their helpers.
const ROOMS: [&str; 6] = [
    "brokers",
    "clients",
    "core",
    "databases",
    "operations",
    "released",
];

/// What to check.
#[derive(Default, Debug)]
pub(super) struct Selection {
    /// The first path that needs all lints and tests.
    pub(super) everything_for: Option<String>,
    pub(super) lints: BTreeSet<Lint>,
    /// Sets of tests, in the syntax of nextest.
    pub(super) tests: BTreeSet<String>,
    pub(super) has_java: bool,
    pub(super) has_pages: bool,
    pub(super) has_only_pages: bool,
}

impl Selection {
    pub(super) fn of<'a>(paths: impl Iterator<Item = &'a str>) -> Self {
        let mut selection = Self {
            has_only_pages: true,
            ..Self::default()
        };
        for path in paths {
            let Some(sets) = tests_of(path) else {
                selection.everything_for = Some(path.to_owned());
                break;
            };
            selection.has_pages |= path.ends_with(".md");
            selection.has_only_pages &= path.ends_with(".md");
            selection.has_java |= sets.iter().any(|set| set == JAVA);
            selection
                .tests
                .extend(sets.into_iter().filter(|set| set != JAVA));
            selection.lints.extend(lint_of(path));
        }
        selection
    }

    pub(super) fn filter(&self) -> String {
        let sets: Vec<_> = self.tests.iter().map(|set| format!("({set})")).collect();
        sets.join(" | ")
    }
}

/// `None` means all tests.
fn tests_of(path: &str) -> Option<Vec<String>> {
    // A manifest can change what every crate is built from.
    if path.ends_with("/Cargo.toml") {
        return None;
    }
    if let Some((_, sets)) = ROWS.iter().find(|(start, _)| path.starts_with(start)) {
        return Some(sets.iter().map(ToString::to_string).collect());
    }
    let room = path.strip_prefix("tests/")?.split(['/', '.']).next()?;
    ROOMS
        .contains(&room)
        .then(|| vec![format!("test(/^{room}::/)")])
}

fn lint_of(path: &str) -> Option<Lint> {
    match path.rsplit('.').next()? {
        "md" => None,
        "rs" => Some(Lint::Rust),
        "py" => Some(Lint::Python),
        "go" => Some(Lint::Go),
        "ts" | "js" | "mjs" if !path.starts_with("crates/") => Some(Lint::Node),
        _ if path.starts_with("crates/") => Some(Lint::Rust),
        _ if path.starts_with("clients/python/") => Some(Lint::Python),
        _ if path.starts_with("clients/go/") => Some(Lint::Go),
        _ if path.starts_with("clients/node/") => Some(Lint::Node),
        _ => None,
    }
}

impl fmt::Display for Selection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(path) = &self.everything_for {
            return write!(
                f,
                "  the gate, as `cargo xtask test --all`, because of {path}"
            );
        }
        write!(f, "  tidy")?;
        if self.has_pages {
            write!(f, "\n  site")?;
        }
        for lint in &self.lints {
            write!(f, "\n  lints: {lint:?}")?;
        }
        for set in &self.tests {
            write!(f, "\n  tests: {set}")?;
        }
        match self.has_java {
            true => write!(f, "\n  lints and tests: Java"),
            false => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::process::root;

    fn select(paths: &[&str]) -> Selection {
        Selection::of(paths.iter().copied())
    }

    #[test]
    fn an_unknown_path_or_a_crate_that_others_build_on_selects_everything() {
        for path in [
            "new/file",
            "Cargo.lock",
            "crates/triumvir-protocol/src/lib.rs",
            "crates/triumvir-nats/Cargo.toml",
            "tests/support/lib.rs",
        ] {
            let selection = select(&["docs/run/console.md", path]);
            assert_eq!(selection.everything_for.as_deref(), Some(path));
        }
    }

    #[test]
    fn a_client_or_a_page_selects_no_lint_of_rust() {
        let page = select(&["docs/run/console.md"]);
        assert!(page.lints.is_empty() && page.tests.is_empty() && page.has_only_pages);
        let clients = select(&["clients/go/go.mod", "clients/java/pom.xml"]);
        assert_eq!(clients.lints, [Lint::Go].into());
        assert_eq!(clients.filter(), format!("({GO})"));
        assert!(clients.has_java && !clients.has_only_pages);
    }

    #[test]
    fn a_test_selects_its_room() {
        for path in ["tests/core.rs", "tests/core/sagas/api.rs"] {
            assert_eq!(select(&[path]).filter(), "(test(/^core::/))");
        }
    }

    #[test]
    fn every_row_and_room_exists() {
        let rooms = ROOMS.map(|room| format!("tests/{room}"));
        let rows = ROWS.iter().map(|(start, _)| *start);
        for path in rows.chain(rooms.iter().map(String::as_str)) {
            assert!(root().join(path).exists(), "{path}");
        }
    }
}
