//! Compiles every file under `proto/triumvir` with protox, so that no `protoc` is needed.

use std::path::{Path, PathBuf};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    // A relative path stays right in a clone that was copied with its builds.
    let root = Path::new("../../proto");
    let mut files: Vec<PathBuf> = std::fs::read_dir(root.join("triumvir/v1"))?
        .map(|entry| entry.map(|entry| entry.path()))
        .collect::<Result<_, _>>()?;
    files.sort();
    println!(
        "cargo::rerun-if-changed={}",
        root.join("triumvir").display()
    );

    // No process of ours serves this one, so it is not among the descriptors.
    let participant = protox::compile(["triumvir/participant/v1/participant.proto"], [root])?;
    tonic_prost_build::configure().compile_fds(participant)?;

    let descriptors = protox::compile(&files, [root])?;
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    std::fs::write(out.join("descriptors.bin"), {
        use prost::Message as _;
        descriptors.encode_to_vec()
    })?;
    tonic_prost_build::configure()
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
