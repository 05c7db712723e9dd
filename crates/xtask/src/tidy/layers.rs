//! Checks the layers inside the replica. Those between crates are in `dependencies.rs`.

use std::path::PathBuf;

use super::{Findings, read};

/// Directories of `triumvir-replica`, each with the modules that it must not use.
const FORBIDDEN: &[(&str, &[&str])] = &[
    ("api", &["owner"]),
    ("api/grpc", &["api::http"]),
    ("api/http", &["api::grpc"]),
    ("api/service", &["api::grpc", "api::http"]),
    ("owner", &["api"]),
    ("observe", &["api", "owner"]),
    ("members", &["api", "owner", "observe"]),
    ("state", &["api", "owner", "observe", "members"]),
];

pub(super) fn check(files: &[PathBuf], findings: &mut Findings) -> anyhow::Result<()> {
    for (directory, modules) in FORBIDDEN {
        let directory = format!("crates/triumvir-replica/src/{directory}");
        for path in files.iter().filter(|path| path.starts_with(&directory)) {
            let text = read(path)?;
            for module in modules
                .iter()
                .filter(|module| text.contains(&format!("crate::{module}")))
            {
                findings.add(path.display(), format!("must not use `{module}`"));
            }
        }
    }
    Ok(())
}
