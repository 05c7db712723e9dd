//! The toolchains of the packages. Debian's are too old, so a missing one is named, and not installed.

use std::process::Command;

use anyhow::ensure;

/// A toolchain, and the oldest version that the project supports.
pub(crate) struct Language {
    name: &'static str,
    oldest: &'static str,
    /// Prints the version before any other number.
    command: [&'static str; 2],
}

pub(crate) const PYTHON: Language = Language::new("Python", "3.15", ["python3", "--version"]);
pub(crate) const GO: Language = Language::new("Go", "1.27", ["go", "version"]);
pub(crate) const NODE: Language = Language::new("Node.js", "26", ["node", "--version"]);
pub(crate) const JAVA: Language = Language::new("the JDK", "25", ["javac", "--version"]);
pub(crate) const MAVEN: Language = Language::new("Maven", "3.10", ["mvn", "--version"]);

impl Language {
    const fn new(name: &'static str, oldest: &'static str, command: [&'static str; 2]) -> Self {
        Self {
            name,
            oldest,
            command,
        }
    }

    /// Fails unless `PATH` has this version, or a later one.
    pub(crate) fn require(&self) -> anyhow::Result<()> {
        let (name, oldest, [program, argument]) = (self.name, self.oldest, self.command);
        let output = Command::new(program).arg(argument).output();
        let printed = output.map(|output| output.stdout).unwrap_or_default();
        ensure!(
            version(&String::from_utf8_lossy(&printed)) >= version(oldest),
            "this needs {name} {oldest} or later, with `{program}` in PATH"
        );
        Ok(())
    }
}

/// The parts of the first word that is a version, such as `v26.1.0` or `go1.27.5`.
fn version(text: &str) -> Vec<u32> {
    let numbers = |word: &str| {
        let parts = word.trim_start_matches(char::is_alphabetic).split('.');
        parts.map_while(|part| part.parse().ok()).collect()
    };
    let mut versions = text.split_whitespace().map(numbers);
    let found = versions.find(|parts: &Vec<u32>| !parts.is_empty());
    found.unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::version;

    #[test]
    fn versions_are_compared_as_numbers() {
        assert!(version("go version go1.27.5 linux/amd64") >= version("1.27"));
        assert!(version("\x1b[1mApache Maven 3.10.3 (4234)") >= version("3.10"));
        assert!(version("v26.1.0") >= version("26"));
        assert!(version("Python 3.9.18") < version("3.15"));
        assert!(version("") < version("25"));
    }
}
