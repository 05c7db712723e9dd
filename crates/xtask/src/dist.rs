//! Builds the binary that is packed and measured. It needs no shared library, and has profile-guided optimisation: an
//! instrumented build runs benchmarks, and its profile guides the final build.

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
    println!("{}", Build::of(DIST)?.run()?.display());
    Ok(())
}

/// Compiles OpenSSL and zlib into the program.
const STATIC: [&str; 2] = ["--features", "triumvir-cli/static"];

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

    /// Makes `command`, which runs cargo, build in this way.
    pub(crate) fn configure(&self, command: &mut Command) {
        command.args(["--profile", &self.profile, "--target", &self.host]);
        command.arg("--target-dir").arg(&self.target);
        // With --target, build scripts and procedural macros do not get these flags.
        let mut flags = vec!["-Ctarget-feature=+crt-static"];
        flags.extend(self.flag.as_deref());
        command.env("CARGO_ENCODED_RUSTFLAGS", flags.join("\x1f"));
        let strip = format!("CARGO_PROFILE_{}_STRIP", self.profile.to_uppercase());
        command.env(strip, "symbols");
    }

    /// Builds the program, and returns its path.
    pub(crate) fn run(&self) -> anyhow::Result<PathBuf> {
        let (package, binary) = TRIUMVIR;
        let mut command = cargo_command();
        command.args(["build", "--locked", "--package", package]);
        self.configure(command.args(RELEASE).args(STATIC));
        process::run(&mut command)?;
        let directory = match &*self.profile {
            "dev" => "debug",
            other => other,
        };
        Ok(self.target.join(&self.host).join(directory).join(binary))
    }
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
