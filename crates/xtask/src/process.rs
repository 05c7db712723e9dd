//! Runs other programs from the root of the workspace.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, ensure};

/// The features of the program that is deployed.
pub(crate) const RELEASE: [&str; 2] = ["--features", "triumvir-cli/adapters"];

/// The names of a package and of a binary in it.
pub(crate) type Program = (&'static str, &'static str);

pub(crate) const TRIUMVIR: Program = ("triumvir-cli", "triumvir");
pub(crate) const ETCD_LOAD: Program = ("triumvir-benches", "etcd-load");
pub(crate) const COPIES_LOAD: Program = ("triumvir-benches", "copies-load");
pub(crate) const KAFKA_LOAD: Program = ("triumvir-benches", "kafka-load");
pub(crate) const POSTGRES_LOAD: Program = ("triumvir-benches", "postgres-load");

/// The root of the workspace. Cargo names it at each run, and does not compile xtask again in a copied or moved clone.
pub(crate) fn root() -> PathBuf {
    let named = std::env::var_os("CARGO_MANIFEST_DIR");
    let here = named.unwrap_or_else(|| env!("CARGO_MANIFEST_DIR").into());
    Path::new(&here)
        .ancestors()
        .nth(2)
        .expect("crates/xtask is two levels below the root")
        .to_owned()
}

/// `cargo` at the root of the workspace.
pub(crate) fn cargo_command() -> Command {
    command(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
}

/// A program at the root of the workspace, without the variables that cargo set for this process.
pub(crate) fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command.current_dir(root());
    for (name, _) in std::env::vars_os() {
        let inherited = name.to_string_lossy();
        if inherited.starts_with("CARGO_PKG_") || inherited.starts_with("CARGO_MANIFEST_") {
            command.env_remove(&name);
        }
    }
    command
}

/// The value of `PATH` with `programs` first.
pub(crate) fn before_path(programs: PathBuf) -> anyhow::Result<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let all = [programs].into_iter().chain(std::env::split_paths(&path));
    Ok(std::env::join_paths(all)?.into())
}

/// Runs cargo. Fails if cargo fails.
pub(crate) fn cargo<S: AsRef<OsStr>>(args: impl IntoIterator<Item = S>) -> anyhow::Result<()> {
    let mut command = cargo_command();
    command.args(args);
    run(&mut command)
}

/// Builds a program with the profile `release`. Returns its path.
pub(crate) fn build_release((package, binary): Program) -> anyhow::Result<PathBuf> {
    let mut command = cargo_command();
    command.args(["build", "--release", "--locked"]);
    if (package, binary) == TRIUMVIR {
        command.args(RELEASE);
    }
    run(command.args(["--package", package, "--bin", binary]))?;
    Ok(root().join("target/release").join(binary))
}

/// Runs a program. Fails if the program fails.
pub(crate) fn run(command: &mut Command) -> anyhow::Result<()> {
    let words = [command.get_program()]
        .into_iter()
        .chain(command.get_args());
    let words: Vec<_> = words.map(OsStr::to_string_lossy).collect();
    let line = words.join(" ");
    eprintln!("> {line}");
    let status = command
        .status()
        .with_context(|| format!("cannot start {line}"))?;
    ensure!(status.success(), "{line} failed: {status}");
    Ok(())
}

/// Runs a program, and returns its standard output. Fails if the program fails.
pub(crate) fn output(command: &mut Command) -> anyhow::Result<String> {
    let output = command.stderr(Stdio::inherit()).output();
    let name = command.get_program().display();
    let output = output.with_context(|| format!("cannot start {name}"))?;
    let said = String::from_utf8(output.stdout)?;
    ensure!(
        output.status.success(),
        "{said}{name} failed: {}",
        output.status
    );
    Ok(said)
}

/// The output of the compiler with these arguments.
pub(crate) fn rustc(args: &[&str]) -> anyhow::Result<String> {
    let compiler = std::env::var_os("RUSTC").unwrap_or_else(|| OsString::from("rustc"));
    let output = Command::new(compiler).args(args).output();
    let output = output.context("cannot start rustc")?;
    ensure!(output.status.success(), "rustc {args:?} failed");
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

/// The output of git with these arguments.
pub(crate) fn git(args: &[&str]) -> anyhow::Result<String> {
    let output = command("git").args(args).output();
    let output = output.context("cannot start git")?;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "git {}: {}", args[0], said.trim());
    Ok(String::from_utf8(output.stdout)?)
}

/// All files of the project that git does not ignore, relative to its root.
pub(crate) fn project_files() -> anyhow::Result<Vec<PathBuf>> {
    let listed = git(&[
        "ls-files",
        "-z",
        "--cached",
        "--others",
        "--exclude-standard",
    ])?;
    let files = listed.split_terminator('\0').map(PathBuf::from);
    Ok(files.filter(|path| root().join(path).exists()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The test starts itself as cargo would in another clone.
    #[test]
    fn a_copied_program_works_on_the_clone_that_starts_it() {
        if let Some(clone) = std::env::var_os("OTHER_CLONE") {
            return assert_eq!(root(), Path::new(&clone));
        }
        let mut copy = Command::new(std::env::current_exe().unwrap());
        copy.arg("a_copied_program").env("OTHER_CLONE", "/other");
        let printed = output(copy.env("CARGO_MANIFEST_DIR", "/other/crates/xtask")).unwrap();
        assert!(printed.contains("1 passed"), "{printed}");
    }
}
