//! Builds the binary that is packed and measured. It needs no shared library, and has profile-guided optimisation: an
//! instrumented build runs benchmarks, and its profile guides the final build.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context as _;
use serde_json::Value;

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
    println!("{}", Build::of(DIST)?.run()?.display());
    Ok(())
}

/// Compiles OpenSSL and zlib into the program.
pub(crate) const STATIC: [&str; 2] = ["--features", "triumvir-cli/static"];

/// What the program calls the directory with the sources of downloaded crates.
pub(crate) const DEPENDENCIES: &str = "/dependencies";

/// The cargo profile of what is shipped.
pub(crate) const DIST: &str = "dist";

/// One way to build the program without shared libraries.
pub(crate) struct Build {
    profile: String,
    host: String,
    target: PathBuf,
    /// For the compiler.
    flag: Option<String>,
}

impl Build {
    /// The build with this cargo profile. For [`DIST`], this first runs the benchmarks that guide it.
    pub(crate) fn of(profile: &str) -> anyhow::Result<Self> {
        let needs = ["make", "g++", "perl", "pkg-config"];
        tools::require(&needs.map(|program| (program, program)))?;
        match profile {
            DIST => guided(),
            other => Self::new(other, root().join("target/static"), None),
        }
    }

    fn new(profile: &str, target: PathBuf, flag: Option<String>) -> anyhow::Result<Self> {
        Ok(Self {
            profile: profile.to_owned(),
            host: rustc(&["--print", "host-tuple"])?,
            target,
            flag,
        })
    }

    /// Builds the program, and returns its path.
    pub(crate) fn run(&self) -> anyhow::Result<PathBuf> {
        let (package, binary) = TRIUMVIR;
        let mut command = cargo_command();
        command.args(["build", "--locked", "--package", package]);
        command.args(RELEASE).args(STATIC);
        command.args(["--profile", &self.profile, "--target", &self.host]);
        command.arg("--target-dir").arg(&self.target);
        // A package that has settings of its own does not get this one from its profile.
        let strip = format!(
            "profile.{}.package.{package}.strip=\"symbols\"",
            self.profile
        );
        command.args(["--config", &strip]);
        // With --target, build scripts and procedural macros do not get these flags.
        let mut flags = vec!["-Ctarget-feature=+crt-static".to_owned()];
        flags.extend(self.flag.clone());
        flags.extend(self.without_machine_paths()?);
        command.env("CARGO_ENCODED_RUSTFLAGS", flags.join("\x1f"));
        process::run(&mut command)?;
        let directory = match &*self.profile {
            "dev" => "debug",
            other => other,
        };
        Ok(self.target.join(&self.host).join(directory).join(binary))
    }

    /// The messages of panics and logs name source files. These flags take this machine's directories out of them.
    fn without_machine_paths(&self) -> anyhow::Result<Vec<String>> {
        let mut downloads = BTreeSet::new();
        for package in crates()?.iter().filter(|one| !one["source"].is_null()) {
            downloads.extend(sources(package)?.parent().map(Path::to_owned));
        }
        // Of those that match, the last one counts.
        let mut names = vec![
            (root(), "triumvir"),
            (self.target.clone(), "target"),
            (rustc(&["--print", "sysroot"])?.into(), "/rust"),
        ];
        names.extend(downloads.into_iter().map(|path| (path, DEPENDENCIES)));
        let flag =
            |(path, name): (PathBuf, _)| format!("--remap-path-prefix={}={name}", path.display());
        Ok(names.into_iter().map(flag).collect())
    }
}

/// What `cargo metadata` says about all crates that the program can have. This downloads their sources.
pub(crate) fn crates() -> anyhow::Result<Vec<Value>> {
    let mut cargo = cargo_command();
    cargo.args(["metadata", "--locked", "--format-version=1"]);
    cargo.args(["--filter-platform", &rustc(&["--print", "host-tuple"])?]);
    let metadata = process::output(cargo.args(RELEASE).args(STATIC))?;
    let mut metadata: Value = serde_json::from_str(&metadata)?;
    Ok(serde_json::from_value(metadata["packages"].take())?)
}

/// The directory with the sources of one of [`crates`].
pub(crate) fn sources(package: &Value) -> anyhow::Result<&Path> {
    let manifest = package["manifest_path"].as_str().map(Path::new);
    manifest
        .and_then(Path::parent)
        .context("a crate has a manifest")
}

/// The build that uses the profile, which is renewed if the sources have changed.
fn guided() -> anyhow::Result<Build> {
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
    let counting = Build::new(DIST, folder.join("counting"), Some(flag))?.run()?;
    if !is_newer(&profile, &counting)? {
        // Cargo does not notice a changed profile, so the old build must be removed first.
        remove(&optimised)?;
        remove(&counts)?;
        for mut work in benchmarks(&counting, postgres)? {
            process::run(work.env("LLVM_PROFILE_FILE", counts.join("%p.profraw")))?;
        }
        compiler.merge(&counts, &profile)?;
    }
    let flag = format!("-Cprofile-use={}", profile.display());
    Build::new(DIST, optimised, Some(flag))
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

/// The compiler's own `llvm-profdata`, which merges profiles.
struct Compiler {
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
                "this build needs the compiler's component llvm-tools; `--profile release` \
                 packs a program without profile-guided optimisation",
            )?;
        }
        Ok(Self { profdata })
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
