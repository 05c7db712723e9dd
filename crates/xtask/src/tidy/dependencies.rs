//! Checks the manifests, and which crate depends on which.

use toml::{Table, Value};

use super::{Findings, read};
use crate::process::root;

/// The crates that each crate may depend on. Dev-dependencies are not restricted.
const TABLE: &[(&str, &[&str])] = &[
    ("triumvir-protocol", &[]),
    ("triumvir-kv", &["protocol"]),
    ("triumvir-model", &["protocol"]),
    ("triumvir-wire", &["protocol"]),
    ("triumvir-findings", &["wire"]),
    ("triumvir-faults", &[]),
    ("triumvir-storage", &["faults"]),
    ("triumvir-transport", &["faults", "wire"]),
    ("triumvir-certificates", &["transport"]),
    ("triumvir-login", &["wire", "transport"]),
    (
        "triumvir-replication",
        &["protocol", "wire", "transport", "storage"],
    ),
    (
        "triumvir-replica",
        &[
            "faults",
            "protocol",
            "wire",
            "transport",
            "storage",
            "replication",
            "findings",
        ],
    ),
    ("triumvir-client", &["protocol", "wire", "transport"]),
    (
        "triumvir-participant",
        &["faults", "protocol", "wire", "transport", "storage", "kv"],
    ),
    (
        "triumvir-adapter",
        &[
            "protocol",
            "wire",
            "transport",
            "client",
            "participant",
            "faults",
        ],
    ),
    (
        "triumvir-postgres",
        &[
            "faults",
            "protocol",
            "wire",
            "transport",
            "client",
            "participant",
            "adapter",
        ],
    ),
    (
        "triumvir-mariadb",
        &[
            "faults",
            "protocol",
            "wire",
            "transport",
            "client",
            "participant",
            "adapter",
        ],
    ),
    (
        "triumvir-messages",
        &["wire", "transport", "storage", "participant", "adapter"],
    ),
    (
        "triumvir-outbox",
        &[
            "wire",
            "transport",
            "storage",
            "client",
            "participant",
            "adapter",
            "messages",
        ],
    ),
    ("triumvir-activemq", &["messages"]),
    ("triumvir-kafka", &["wire", "messages"]),
    ("triumvir-nats", &["messages"]),
    ("triumvir-rabbitmq", &["messages"]),
    ("triumvir-redis", &["messages"]),
    ("triumvir-service", &["wire", "participant", "adapter"]),
    ("triumvir-webhook", &["messages", "service"]),
    (
        "triumvir-testkit",
        &["wire", "transport", "certificates", "client"],
    ),
    ("triumvir-terminal", &["wire", "client"]),
    (
        "triumvir-demo",
        &[
            "wire", "client", "postgres", "mariadb", "testkit", "terminal", "chaos", "console",
        ],
    ),
    (
        "triumvir-chaos",
        &[
            "wire",
            "transport",
            "client",
            "postgres",
            "mariadb",
            "testkit",
            "terminal",
        ],
    ),
    (
        "triumvir-console",
        &[
            "wire",
            "transport",
            "client",
            "terminal",
            "findings",
            "login",
        ],
    ),
    (
        "triumvir-conformance",
        &["wire", "transport", "client", "testkit", "terminal"],
    ),
    (
        "triumvir-cli",
        &[
            "faults",
            "protocol",
            "kv",
            "wire",
            "transport",
            "certificates",
            "storage",
            "replication",
            "replica",
            "client",
            "participant",
            "adapter",
            "postgres",
            "mariadb",
            "messages",
            "outbox",
            "activemq",
            "kafka",
            "nats",
            "rabbitmq",
            "redis",
            "service",
            "webhook",
            "testkit",
            "terminal",
            "demo",
            "chaos",
            "conformance",
            "console",
            "findings",
            "login",
        ],
    ),
    (
        "triumvir-simulation",
        &[
            "protocol",
            "transport",
            "storage",
            "replica",
            "client",
            "participant",
            "adapter",
            "messages",
            "outbox",
            "chaos",
            "wire",
        ],
    ),
    ("triumvir-features", &[]),
    ("xtask", &[]),
];

/// Replaces functions of the C library, which the workspace's lints forbid. Its own lints are the same otherwise.
const UNSAFE: &str = "triumvir-simulation";

/// Has no code, and uses none of its dependencies, at which cargo would warn.
const WITHOUT_CODE: &str = "triumvir-features";

/// The only crate that may use openraft.
const OPENRAFT: &str = "triumvir-replication";

/// Crates that the protocol core must not use, since it has no I/O and must be deterministic.
const CORE_FORBIDDEN: &[&str] = &[
    "tokio", "futures", "serde", "rand", "metrics", "tracing", "openraft", "tonic", "redb",
];

pub(super) fn check(findings: &mut Findings) -> anyhow::Result<()> {
    let mut folders: Vec<_> = std::fs::read_dir(root().join("crates"))?
        .map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()))
        .collect::<std::io::Result<_>>()?;
    folders.sort();
    for name in &folders {
        let path = std::path::Path::new("crates").join(name).join("Cargo.toml");
        if !root().join(&path).exists() {
            // The link to the Python package.
            continue;
        }
        let manifest: Table = read(&path)?.parse()?;
        let place = path.display();
        if manifest["package"]["name"].as_str() != Some(name) {
            findings.add(&place, "the package and its folder have different names");
        }
        if manifest
            .get("lints")
            .and_then(|lints| lints.get("workspace"))
            != Some(&Value::Boolean(true))
            && name != UNSAFE
            && name != WITHOUT_CODE
        {
            findings.add(&place, "does not use the workspace's lints");
        }
        let Some((_, allowed)) = TABLE.iter().find(|(row, _)| row == name) else {
            findings.add(
                &place,
                "is not in the dependency table (crates/xtask/src/tidy)",
            );
            continue;
        };
        let empty = Table::new();
        let dependencies = manifest
            .get("dependencies")
            .and_then(Value::as_table)
            .unwrap_or(&empty);
        for dependency in dependencies.keys() {
            if let Some(ours) = dependency.strip_prefix("triumvir-")
                && !allowed.contains(&ours)
            {
                findings.add(&place, format!("must not depend on {dependency}"));
            }
            if dependency.starts_with("openraft") && name != OPENRAFT {
                findings.add(&place, "only triumvir-replication may use openraft");
            }
            if CORE_FORBIDDEN.contains(&dependency.as_str())
                && ["triumvir-protocol", "triumvir-kv"].contains(&name.as_str())
            {
                findings.add(
                    &place,
                    format!("the protocol core must not use {dependency}"),
                );
            }
        }
    }
    Ok(())
}
