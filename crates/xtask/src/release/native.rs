//! The code in the program that is no crate: libraries in C whose sources crates carry, and those of the compilers.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};
use serde_json::Value;

use super::contents::{Component, purl};
use super::{files, licenses};
use crate::dist;
use crate::process::{self, rustc};

/// A library in C.
struct Library {
    name: &'static str,
    /// The crate that links it.
    linked_by: &'static str,
    /// The crate that has its sources, and their directory there.
    sources: (&'static str, &'static str),
    /// A file in that directory, and the names that it defines for the parts of the version.
    version: (&'static str, &'static [&'static str]),
    license: &'static str,
    /// The file with the licence, relative to the sources.
    text: &'static str,
    /// What stands before the version in the program, if that has it as a text.
    mark: Option<&'static str>,
}

const LIBRARIES: [Library; 7] = [
    Library {
        name: "openssl",
        linked_by: "openssl-sys",
        sources: ("openssl-src", "openssl"),
        version: ("VERSION.dat", &["MAJOR", "MINOR", "PATCH"]),
        license: "Apache-2.0",
        text: "../LICENSE-APACHE",
        mark: Some("OpenSSL "),
    },
    Library {
        name: "zlib",
        linked_by: "libz-sys",
        sources: ("libz-sys", "src/zlib"),
        version: ("zlib.h", &["ZLIB_VERSION"]),
        license: "Zlib",
        text: "LICENSE",
        mark: None,
    },
    Library {
        name: "zstd",
        linked_by: "zstd-sys",
        sources: ("zstd-sys", "zstd"),
        version: (
            "lib/zstd.h",
            &[
                "ZSTD_VERSION_MAJOR",
                "ZSTD_VERSION_MINOR",
                "ZSTD_VERSION_RELEASE",
            ],
        ),
        license: "BSD-3-Clause",
        text: "LICENSE",
        mark: None,
    },
    Library {
        name: "librdkafka",
        linked_by: "rdkafka-sys",
        sources: ("rdkafka-sys", "librdkafka"),
        version: ("src/rdkafka.h", &["RD_KAFKA_VERSION"]),
        // With the small libraries that it has copied. The file has all their licences.
        license: "BSD-2-Clause AND BSD-3-Clause AND MIT AND Zlib AND Apache-2.0",
        text: "LICENSES.txt",
        mark: None,
    },
    Library {
        name: "lz4",
        linked_by: "rdkafka-sys",
        sources: ("rdkafka-sys", "librdkafka"),
        version: (
            "src/lz4.h",
            &[
                "LZ4_VERSION_MAJOR",
                "LZ4_VERSION_MINOR",
                "LZ4_VERSION_RELEASE",
            ],
        ),
        license: "BSD-2-Clause",
        text: "LICENSE.lz4",
        mark: None,
    },
    Library {
        name: "cjson",
        linked_by: "rdkafka-sys",
        sources: ("rdkafka-sys", "librdkafka"),
        version: (
            "src/cJSON.h",
            &[
                "CJSON_VERSION_MAJOR",
                "CJSON_VERSION_MINOR",
                "CJSON_VERSION_PATCH",
            ],
        ),
        license: "MIT",
        text: "LICENSE.cjson",
        mark: None,
    },
    Library {
        name: "mimalloc",
        linked_by: "libmimalloc-sys",
        sources: ("libmimalloc-sys", "mimalloc"),
        version: ("include/mimalloc.h", &["MI_MALLOC_VERSION"]),
        license: "MIT",
        text: "LICENSE",
        mark: None,
    },
];

/// Crates that declare a native library, but whose code in C is their own, with the crate's version and licences.
const OWN_CODE: [&str; 1] = ["ring"];

/// Whether the crate has the sources of a library, with licences that need not be those of the compiled code.
pub(super) fn carries_library(name: &str) -> bool {
    LIBRARIES.iter().any(|library| library.sources.0 == name)
}

/// The libraries that a crate links, by their package URL.
pub(super) fn inside(package: &Value, all: &[Value]) -> anyhow::Result<Vec<(String, Component)>> {
    let mut found = Vec::new();
    for library in LIBRARIES
        .iter()
        .filter(|one| package["name"] == one.linked_by)
    {
        let (carrier, directory) = library.sources;
        let carrier = all
            .iter()
            .find(|one| one["name"] == carrier)
            .context(carrier)?;
        let sources = dist::sources(carrier)?.join(directory);
        let (file, names) = library.version;
        let version = version(&files::read(sources.join(file))?, names).context(library.name)?;
        let component = Component {
            name: library.name.to_owned(),
            license: library.license.to_owned(),
            texts: existing([sources.join(library.text)])?,
            mark: library.mark.map(|before| format!("{before}{version}")),
            version,
            ..Component::default()
        };
        found.push((purl("generic", library.name, &component.version), component));
    }
    let is_known = !found.is_empty() || OWN_CODE.iter().any(|name| package["name"] == *name);
    ensure!(
        is_known || package["links"].is_null(),
        "it links a library that {} does not list",
        file!()
    );
    Ok(found)
}

/// Joins the values that `source` defines for `names`.
fn version(source: &str, names: &[&str]) -> anyhow::Result<String> {
    let value = |name: &&str| {
        let defined = source.lines().find_map(|line| {
            let line = line.trim_start_matches("#define");
            let mut words = line
                .split([' ', '\t', '=', '"'])
                .filter(|word| !word.is_empty());
            (words.next() == Some(name)).then(|| words.next())?
        });
        let defined = defined.with_context(|| format!("{name} is not defined"))?;
        // These two have all parts in one number.
        let (number, base) = match *name {
            "RD_KAFKA_VERSION" => (
                u32::from_str_radix(defined.trim_start_matches("0x"), 16)? >> 8,
                256,
            ),
            "MI_MALLOC_VERSION" => (defined.parse()?, 100),
            _ => return Ok(defined.to_owned()),
        };
        anyhow::Ok(format!(
            "{}.{}.{}",
            number / base / base,
            number / base % base,
            number % base
        ))
    };
    Ok(names
        .iter()
        .map(value)
        .collect::<Result<Vec<_>, _>>()?
        .join("."))
}

/// What a static program gets from the compilers of this machine.
pub(super) fn runtime() -> anyhow::Result<[(String, Component); 3]> {
    let said = rustc(&["--version"])?;
    let rust = Component {
        name: "rust-std".to_owned(),
        version: said
            .split(' ')
            .nth(1)
            .context("rustc has a version")?
            .to_owned(),
        license: "MIT OR Apache-2.0".to_owned(),
        texts: existing([licenses::of_rust()?.join("COPYRIGHT-library.html")])?,
        ..Component::default()
    };
    Ok([
        (purl("generic", &rust.name, &rust.version), rust),
        glibc()?,
        libgcc()?,
    ])
}

/// It belongs to the compiler, which need not be a package of Debian.
fn libgcc() -> anyhow::Result<(String, Component)> {
    let version = process::output(Command::new("cc").arg("-dumpfullversion"))
        .context("a release is built with GCC")?;
    let standard = licenses::of_rust()?.join("licenses");
    let terms = ["GPL-3.0-or-later", "GCC-exception-3.1"];
    let component = Component {
        name: "libgcc".to_owned(),
        version: version.trim().to_owned(),
        license: terms.join(" WITH "),
        texts: existing(terms.map(|name| standard.join(format!("{name}.txt"))))?,
        ..Component::default()
    };
    Ok((purl("generic", "libgcc", &component.version), component))
}

/// The Debian package from which the linker takes the C library, under the name of its sources.
fn glibc() -> anyhow::Result<(String, Component)> {
    let path = process::output(Command::new("cc").arg("-print-file-name=libc.a"))?;
    let path = fs::canonicalize(path.trim()).context("cc has no libc.a")?;
    let owner = process::output(Command::new("dpkg-query").arg("--search").arg(path))
        .context("a release is built on Debian, whose packages say what is linked")?;
    let package = owner.split(':').next().unwrap_or_default();
    let mut show = Command::new("dpkg-query");
    show.args([
        "--show",
        "--showformat=${source:Package} ${source:Version} ",
        package,
    ]);
    let shown = process::output(&mut show)?;
    let mut words = shown.split(' ').map(str::to_owned);
    let component = Component {
        name: words.next().context(shown.clone())?,
        version: words.next().context(shown.clone())?,
        license: "LGPL-2.1-or-later".to_owned(),
        texts: existing([
            Path::new("/usr/share/doc").join(package).join("copyright"),
            "/usr/share/common-licenses/LGPL-2.1".into(),
        ])?,
        ..Component::default()
    };
    let system = files::read("/etc/os-release")?;
    let system = system
        .lines()
        .find_map(|line| line.strip_prefix("ID="))
        .unwrap_or("debian");
    let id = purl(
        &format!("deb/{system}"),
        &component.name,
        &component.version,
    );
    Ok((format!("{id}?arch=source"), component))
}

fn existing<const N: usize>(texts: [PathBuf; N]) -> anyhow::Result<Vec<PathBuf>> {
    for text in &texts {
        ensure!(text.is_file(), "{} does not exist", text.display());
    }
    Ok(texts.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_read_as_each_library_writes_them() {
        let source = " * MAJOR is\nMAJOR=4\n#define MINOR   1 /* a */\n#define Z \"1.4\"\n\
                      #define RD_KAFKA_VERSION 0x021001ff\n#define MI_MALLOC_VERSION 30302 // b";
        let read = |names: &[&str]| version(source, names).unwrap();
        assert_eq!(read(&["MAJOR", "MINOR"]), "4.1");
        assert_eq!(read(&["Z"]), "1.4");
        assert_eq!(read(&["RD_KAFKA_VERSION"]), "2.16.1");
        assert_eq!(read(&["MI_MALLOC_VERSION"]), "3.3.2");
        assert!(version(source, &["PATCH"]).is_err());
    }

    #[test]
    fn a_crate_with_an_unknown_library_is_refused() {
        let package = serde_json::json!({"name": "lzma-sys", "links": "lzma"});
        assert!(inside(&package, &[]).is_err());
    }
}
