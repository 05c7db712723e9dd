//! Packs a release into target/packages. docs/internals/releasing.md describes it. Each part has a module, which packs
//! it, installs it outside the checkout, and runs its main job there.

mod archive;
mod bom;
mod chart;
mod client_wheel;
mod clients;
mod container;
mod contents;
mod debian;
mod files;
mod leaks;
mod licenses;
mod maven;
mod native;
mod program;
mod versions;
mod wheel;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context as _;
use clap::ValueEnum;

pub(crate) use self::archive::check_archive;
pub(crate) use self::contents::Contents;
use crate::dist::{Build, DIST};
use crate::process::{self, root};
use crate::steps::Steps;
use crate::{site, tools};

const VERSION: &str = env!("CARGO_PKG_VERSION");
const CHECKSUMS: &str = "SHA256SUMS";

/// These name the project's address or its maintainer, which the owner must choose.
const METADATA: [&str; 2] = ["clients/java/pom.xml", "deploy/debian/control"];

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Pack only these parts, and keep the others if they were packed with the same program.
    #[arg(value_name = "PART")]
    parts: Vec<Part>,
    /// Pack this program instead of building one. `cargo xtask dist` builds it from this checkout.
    #[arg(long, value_name = "FILE", conflicts_with = "profile")]
    program: Option<PathBuf>,
    /// The cargo profile of the program. `release` and `dev` are built faster and run slower.
    #[arg(long, default_value = DIST)]
    profile: String,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Part {
    Archive,
    Debian,
    Image,
    Wheel,
    ClientWheel,
    Jars,
    Npm,
    Go,
    Chart,
    Manual,
    Bom,
}

/// What a part works with.
struct Job<'a> {
    /// Its name is `triumvir`, and it is alone in its directory.
    program: &'a Path,
    contents: &'a Contents,
    /// The file to pack.
    packed: &'a Path,
    /// An empty directory outside the checkout.
    scratch: &'a Path,
}

impl Part {
    fn name(self) -> String {
        let value = self.to_possible_value().expect("no part is hidden");
        value.get_name().to_owned()
    }

    fn file(self) -> String {
        let (machine, debian) = (std::env::consts::ARCH, debian::architecture());
        match self {
            Self::Archive => format!("{}.tar.gz", archive::name()),
            Self::Debian => format!("triumvir_{VERSION}_{debian}.deb"),
            Self::Image => format!("triumvir-image-{VERSION}-{machine}.tar.gz"),
            Self::Wheel => format!("triumvir-{VERSION}-{}.whl", wheel::tag()),
            Self::ClientWheel => format!("triumvir_client-{VERSION}-py3-none-any.whl"),
            Self::Jars => format!("triumvir-maven-{VERSION}.zip"),
            // Helm and npm give their archives the same name. Helm's is part of a chart's address.
            Self::Npm => format!("triumvir-npm-{VERSION}.tgz"),
            Self::Go => format!("triumvir-go-{VERSION}.tar.gz"),
            Self::Chart => format!("triumvir-{VERSION}.tgz"),
            Self::Manual => format!("triumvir-manual-{VERSION}.tar.gz"),
            Self::Bom => format!("triumvir-{VERSION}.cdx.json"),
        }
    }

    /// Whether it contains or describes the program. The others only run it.
    fn has_program(self) -> bool {
        use Part::{Archive, Bom, Debian, Image, Wheel};
        matches!(self, Archive | Debian | Image | Wheel | Bom)
    }

    /// Installs its tools, and finds what can be found wrong without the program.
    fn prepare(self) -> anyhow::Result<()> {
        match self {
            Self::Archive | Self::Manual => site::build().map(drop),
            Self::Debian => debian::prepare(),
            Self::Image => container::prepare(),
            Self::Wheel | Self::ClientWheel => wheel::python().map(drop),
            Self::Jars => maven::prepare(),
            Self::Npm => clients::prepare_npm(),
            Self::Go => clients::prepare_go(),
            Self::Chart => chart::prepare(),
            Self::Bom => bom::prepare(),
        }
    }

    fn pack_and_try(self, job: &Job<'_>) -> anyhow::Result<()> {
        match self {
            Self::Archive => archive::with_program(job),
            Self::Debian => debian::run(job),
            Self::Image => container::run(job),
            Self::Wheel => wheel::run(job),
            Self::ClientWheel => client_wheel::run(job),
            Self::Jars => maven::run(job),
            Self::Npm => clients::run("node", job),
            Self::Go => clients::run("go", job),
            Self::Chart => chart::run(job),
            Self::Manual => archive::manual(job),
            Self::Bom => bom::run(job),
        }
    }
}

pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    let mut parts = Part::value_variants().to_vec();
    parts.retain(|part| args.parts.is_empty() || args.parts.contains(part));
    let is_packed = parts.iter().any(|part| part.has_program());
    versions::check()?;
    let contents = Contents::read()?;
    tools::require(&files::TOOLS)?;
    let check = |program: &Path| program::check(program, is_packed.then_some(&contents));
    args.program.as_deref().map(check).transpose()?;

    let mut steps = Steps::default();
    for part in &parts {
        steps.run(&format!("prepare {}", part.name()), || part.prepare());
    }
    if !steps.have_passed() {
        return steps.end();
    }
    let built = match &args.program {
        Some(program) => Some(program.clone()),
        None => steps.make("the program", || {
            let program = Build::of(&args.profile)?.run()?;
            check(&program).map(|()| program)
        }),
    };
    let Some(built) = built else {
        return steps.end();
    };
    let program = begin(&built, args.parts.is_empty())?;
    for part in &parts {
        steps.run(&part.name(), || make(*part, &program, &contents));
    }
    if !tools::is_root()? {
        for part in parts
            .iter()
            .filter(|part| matches!(part, Part::Debian | Part::Image))
        {
            steps.not_run(&format!("the trial of {}", part.name()), "it needs root");
        }
    }
    conclude(&program, &mut steps)?;
    steps.end()
}

fn packages() -> PathBuf {
    root().join("target/packages")
}

/// Keeps a copy of the program, and returns its path. Removes what was packed with another one.
fn begin(built: &Path, is_whole: bool) -> anyhow::Result<PathBuf> {
    let program = root().join("target/packing/program/triumvir");
    let bytes = fs::read(built)?;
    if is_whole || !fs::read(&program).is_ok_and(|last| last == bytes) {
        files::remove(&packages())?;
        files::remove(&root().join("target/packing"))?;
        files::write(&program, bytes)?;
        files::make_executable(&program)?;
    }
    fs::create_dir_all(packages())?;
    files::remove(&packages().join(CHECKSUMS))?;
    Ok(program)
}

/// A part reaches target/packages only if it has passed. Otherwise it stays in target/packing.
fn make(part: Part, program: &Path, contents: &Contents) -> anyhow::Result<()> {
    let packed = root().join("target/packing").join(part.file());
    let passed = packages().join(part.file());
    files::remove(&packed)?;
    files::remove(&passed)?;
    let scratch = tempfile::Builder::new()
        .prefix("triumvir-release-")
        .tempdir()?;
    let job = Job {
        program,
        contents,
        packed: &packed,
        scratch: scratch.path(),
    };
    part.pack_and_try(&job)?;
    leaks::check(&packed)?;
    Ok(fs::rename(packed, passed)?)
}

/// Lists the files. Writes their checksums if the release is complete.
fn conclude(program: &Path, steps: &mut Steps) -> anyhow::Result<()> {
    let (mut listing, mut missing) = (vec!["target/packages has:".to_owned()], Vec::new());
    for part in Part::value_variants() {
        match packages().join(part.file()).metadata() {
            Ok(file) => listing.push(format!(
                "{:7} kB  {}",
                file.len().div_ceil(1000),
                part.file()
            )),
            Err(_) => missing.push(part.name()),
        }
    }
    steps.remark(&listing.join("\n"));
    if missing.is_empty() {
        let mut sum = Command::new("sha256sum");
        sum.args(Part::value_variants().iter().map(|part| part.file()));
        let sums = process::output(sum.current_dir(packages()))?;
        fs::write(packages().join(CHECKSUMS), sums)?;
    } else {
        steps.remark(&format!(
            "{CHECKSUMS} is written when the release is complete. For the rest, run:\n\
             cargo xtask release --program {} {}",
            program.display(),
            missing.join(" ")
        ));
    }
    for file in METADATA {
        let text = fs::read_to_string(root().join(file)).context(file)?;
        if text.contains("example.com") {
            steps.remark(&format!(
                "Before you publish, replace example.com in {file}."
            ));
        }
    }
    if !process::git(&["status", "--porcelain"])?.is_empty() {
        steps.remark("The checkout has changes that are not committed, and they were packed.");
    }
    Ok(())
}
