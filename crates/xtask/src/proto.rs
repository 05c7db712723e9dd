//! Generates the code of `triumvir-wire` from the files in `proto/triumvir`. The result is committed, so that a build of the
//! program needs no generator.

use std::fs;
use std::path::Path;

use anyhow::ensure;
use protox::prost_reflect::prost::Message as _;

use crate::process::root;

pub(crate) const DIRECTORY: &str = "crates/triumvir-wire/generated";

/// Rewrites the generated files.
pub(crate) fn write() -> anyhow::Result<()> {
    generate(&root().join(DIRECTORY))
}

/// Fails if a file is not what [`write`] would make of it.
pub(crate) fn check() -> anyhow::Result<()> {
    let fresh = tempfile::tempdir()?;
    generate(fresh.path())?;
    for entry in fs::read_dir(&fresh)? {
        let entry = entry?;
        let committed = Path::new(DIRECTORY).join(entry.file_name());
        ensure!(
            fs::read(root().join(&committed))? == fs::read(entry.path())?,
            "{} is stale. Run `cargo xtask proto`, and commit the result",
            committed.display()
        );
    }
    Ok(())
}

fn generate(out: &Path) -> anyhow::Result<()> {
    let proto = root().join("proto");
    let entries = fs::read_dir(proto.join("triumvir/v1"))?;
    let paths = entries.map(|entry| Ok(entry?.path()));
    let mut files = paths.collect::<anyhow::Result<Vec<_>>>()?;
    files.sort();
    let generator = tonic_prost_build::configure()
        .out_dir(out)
        .emit_rerun_if_changed(false);

    // No process of ours serves this one, so it is not among the descriptors.
    let participant = protox::compile(["triumvir/participant/v1/participant.proto"], [&proto])?;
    generator.clone().compile_fds(participant)?;

    let descriptors = protox::compile(&files, [&proto])?;
    fs::write(out.join("descriptors.bin"), descriptors.encode_to_vec())?;
    generator
        .bytes(".")
        .type_attribute("MarkersResponse", "#[derive(serde::Deserialize)]")
        .type_attribute("MarkerStatements", "#[derive(serde::Deserialize)]")
        .type_attribute("StepAhead", "#[derive(serde::Serialize)]")
        .type_attribute(
            "CarriedStatements",
            "#[derive(serde::Serialize, serde::Deserialize)]",
        )
        .type_attribute(
            "CarriedVotes",
            "#[derive(serde::Deserialize)] #[serde(deny_unknown_fields)]",
        )
        .btree_map(".triumvir.v1.Revocations")
        .extern_path(".triumvir.v1.CommitFrame", "crate::bounded::CommitFrame")
        .extern_path(
            ".triumvir.v1.CommitRequest",
            "crate::bounded::CommitRequest",
        )
        .compile_fds(descriptors)?;
    Ok(())
}
