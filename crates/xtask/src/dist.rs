//! Builds the optimised binary for deployment, with profile-guided optimisation: an instrumented
//! build runs benchmarks, and its profile guides the final build.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context as _;

use crate::process::{self, POSTGRES_LOAD, RELEASE, TRIUMVIR, cargo_command, root, rustc};
use crate::tools;

/// The benchmark that the instrumented build runs, with and without encryption.
const BENCHMARK: [&str; 8] = [
    "bench",
    "--local",
    "--clients",
    "1,16,64,256",
    "--duration",
    "8s",
    "--warmup",
    "1s",
];

/// Builds the binary and prints its path.
pub(crate) fn run() -> anyhow::Result<()> {
    println!("{}", build()?.display());
    Ok(())
}

/// Builds the binary with the profile, which is renewed if the sources have changed. Returns its path.
pub(crate) fn build() -> anyhow::Result<PathBuf> {
    let compiler = Compiler::installed()?;
    let folder = root().join("target/pgo");
    let optimised = folder.join("optimised");
    // The compiler makes code small instead of fast if the profile has not seen it run.
    let postgres = tools::has_postgres();
    let profile = folder.join(match postgres {
        true => "with-postgres.profdata",
        false => "cluster.profdata",
    });
    if !postgres {
        eprintln!("PostgreSQL is not installed, so the profile will not include its adapter");
    }

    let counts = folder.join("counts");
    let flag = format!("-Cprofile-generate={}", counts.display());
    let counting = compiler.build(&folder.join("counting"), &flag)?;
    if !is_newer(&profile, &counting)? {
        // Cargo does not notice a changed profile, so the old build must be removed first.
        remove(&optimised)?;
        remove(&counts)?;
        for mut work in benchmarks(&counting, postgres)? {
            process::run(work.env("LLVM_PROFILE_FILE", counts.join("%p.profraw")))?;
        }
        compiler.merge(&counts, &profile)?;
    }
    compiler.build(&optimised, &format!("-Cprofile-use={}", profile.display()))
}

/// The work for the instrumented build `counting`.
fn benchmarks(counting: &Path, postgres: bool) -> anyhow::Result<Vec<Command>> {
    let mut all = Vec::new();
    for encryption in [&[][..], &["--insecure"]] {
        let mut work = Command::new(counting);
        work.args(BENCHMARK).args(encryption);
        all.push(work);
    }
    if postgres {
        let load = process::build_release(POSTGRES_LOAD)?;
        for clients in ["1", "16", "64"] {
            let mut work = Command::new(&load);
            work.arg("--triumvir").arg(counting);
            work.args(["--clients", clients, "--seconds", "15", "--warmup", "0"]);
            all.push(work);
        }
    }
    Ok(all)
}

/// The compiler's target and its matching `llvm-profdata`, which merges profiles.
struct Compiler {
    host: String,
    profdata: PathBuf,
}

impl Compiler {
    /// Installs `llvm-profdata` with rustup if it is missing.
    fn installed() -> anyhow::Result<Self> {
        let host = rustc(&["--print", "host-tuple"])?;
        let tools = Path::new(&rustc(&["--print", "sysroot"])?).join("lib/rustlib");
        let profdata = tools.join(&host).join("bin/llvm-profdata");
        if !profdata.exists() {
            let mut rustup = Command::new("rustup");
            process::run(rustup.args(["component", "add", "llvm-tools"])).context(
                "this build needs the compiler's component llvm-tools; `cargo build --profile dist` \
                 works without it, but without profile-guided optimisation",
            )?;
        }
        Ok(Self { host, profdata })
    }

    /// Builds the binary with `flag`. Build scripts and procedural macros do not get it.
    fn build(&self, target: &Path, flag: &str) -> anyhow::Result<PathBuf> {
        let (package, binary) = TRIUMVIR;
        let mut command = cargo_command();
        command.args(["build", "--profile", "dist", "--locked"]);
        command.args(["--package", package, "--bin", binary]);
        command.args(RELEASE);
        command.args(["--target", &self.host, "--target-dir"]);
        command.arg(target);
        process::run(command.env("CARGO_ENCODED_RUSTFLAGS", flag))?;
        Ok(target.join(&self.host).join("dist").join(binary))
    }

    /// Merges the files in `counts` into `profile`.
    fn merge(&self, counts: &Path, profile: &Path) -> anyhow::Result<()> {
        let mut merge = Command::new(&self.profdata);
        merge.arg("merge").arg("--output").arg(profile).arg(counts);
        process::run(&mut merge)
    }
}

/// Whether `file` exists and is newer than `other`.
fn is_newer(file: &Path, other: &Path) -> anyhow::Result<bool> {
    if !file.exists() {
        return Ok(false);
    }
    Ok(file.metadata()?.modified()? > other.metadata()?.modified()?)
}

/// Removes a folder if it exists.
fn remove(folder: &Path) -> anyhow::Result<()> {
    if folder.exists() {
        fs::remove_dir_all(folder).with_context(|| folder.display().to_string())?;
    }
    Ok(())
}
