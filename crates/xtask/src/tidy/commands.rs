//! Checks that the commands, options, settings and variables that documents name exist.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use super::{Findings, read};

/// Every command with its options, variables and subcommands, as a test has recorded them.
const INTERFACES: &str = "tests/released/interfaces.txt";
const PROGRAM: &str = "triumvir";
const VARIABLE: &str = "TRIUMVIR_";

/// By command, such as `triumvir cluster add`: what its help names.
type Commands = BTreeMap<String, BTreeSet<String>>;

pub(super) fn check(files: &[PathBuf], findings: &mut Findings) -> anyhow::Result<()> {
    let recorded = read(Path::new(INTERFACES))?;
    let (commands, settings) = (commands(&recorded), settings(&recorded));
    let is_code = |path: &&PathBuf| {
        path.extension()
            .is_some_and(|end| end == "rs" || end == "py")
            || path.ends_with(INTERFACES)
    };
    let mut variables = BTreeSet::new();
    for path in files.iter().filter(is_code) {
        variables.extend(variables_in(&read(path)?).map(str::to_owned));
    }
    let is_page = |path: &&PathBuf| path.extension().is_some_and(|end| end == "md");
    let is_written = |path: &&PathBuf| !path.starts_with(crate::references::DIRECTORY);
    for path in files.iter().filter(is_page).filter(is_written) {
        let text = read(path)?;
        for code in code(&text) {
            for missing in missing(&code, &commands) {
                findings.add(path.display(), format!("{missing} (known: {INTERFACES})"));
            }
        }
        for setting in settings_in(&text).filter(|name| !settings.contains(name)) {
            findings.add(path.display(), format!("there is no setting {setting}"));
        }
        for variable in variables_in(&text).filter(|name| !variables.contains(*name)) {
            findings.add(
                path.display(),
                format!("nothing reads the variable {variable}"),
            );
        }
    }
    Ok(())
}

fn commands(recorded: &str) -> Commands {
    let line = |line: &str| {
        let (name, rest) = line.strip_prefix("command ")?.split_once(": ")?;
        let words = rest.split(' ').map(str::to_owned).collect();
        Some((name.to_owned(), words))
    };
    recorded.lines().filter_map(line).collect()
}

/// The settings in configuration files, without their sections.
fn settings(recorded: &str) -> BTreeSet<&str> {
    let lines = recorded
        .lines()
        .filter_map(|line| line.strip_prefix("settings of ")?.split_once(": "));
    let names = lines.flat_map(|(_, names)| names.split(' '));
    names
        .map(|name| name.rsplit('.').next().unwrap_or(name))
        .collect()
}

/// The settings in texts such as `join = true` between backticks.
fn settings_in(text: &str) -> impl Iterator<Item = &str> {
    let assigned = |code: &'_ str| code.split_once(" = ").map(|(name, _)| name.len());
    let is_name = |name: &&str| {
        name.bytes()
            .all(|byte| byte.is_ascii_lowercase() || byte == b'_')
    };
    let spans = text.split('`').skip(1).step_by(2);
    spans
        .filter_map(move |code| code.get(..assigned(code)?))
        .filter(is_name)
}

fn variables_in(text: &str) -> impl Iterator<Item = &str> {
    let name = |(at, _)| {
        let rest: &str = &text[at..];
        let end = rest.find(|c: char| !(c.is_ascii_uppercase() || c.is_ascii_digit() || c == '_'));
        &rest[..end.unwrap_or(rest.len())]
    };
    // `TRIUMVIR_…` stands for all of them.
    text.match_indices(VARIABLE)
        .map(name)
        .filter(|name| *name != VARIABLE)
}

/// The code in a Markdown text: what stands between backticks, and indented or fenced lines. A line that ends with a
/// backslash goes on in the next one.
fn code(text: &str) -> Vec<String> {
    let mut found = Vec::new();
    let mut prose = String::new();
    let mut fenced = false;
    let mut is_python = false;
    for line in text.replace("\\\n", " ").lines() {
        if let Some(language) = line.trim_start().strip_prefix("```") {
            fenced = !fenced;
            is_python = language == "python";
        } else if is_python {
            // There, `triumvir` is the package.
        } else if fenced || line.starts_with("    ") {
            found.push(line.trim().to_owned());
        } else {
            prose.push_str(line.trim());
            prose.push(' ');
        }
    }
    found.extend(prose.split('`').skip(1).step_by(2).map(str::to_owned));
    found
}

/// What is wrong with the calls of the program in `code`.
fn missing(code: &str, commands: &Commands) -> Vec<String> {
    let mut wrong = Vec::new();
    let words: Vec<_> = code
        .split([' ', '(', ')', '"'])
        .filter(|word| !word.is_empty())
        .collect();
    for (at, _) in words
        .iter()
        .enumerate()
        .filter(|(_, word)| **word == PROGRAM)
    {
        let mut command = PROGRAM.to_owned();
        for word in &words[at + 1..] {
            let known = &commands[&command];
            let is_command = word.starts_with(|first: char| first.is_ascii_lowercase())
                && word
                    .bytes()
                    .all(|byte| byte.is_ascii_lowercase() || byte == b'-');
            if matches!(*word, "|" | "&&" | "&" | ";" | "#" | "…" | "--" | "=") {
                break;
            } else if let Some(option) = word.strip_prefix("--") {
                let end = option.find(|c: char| !(c.is_ascii_alphanumeric() || c == '-'));
                let option = format!("--{}", &option[..end.unwrap_or(option.len())]);
                if !known.contains(&option) {
                    wrong.push(format!("`{command}` has no option {option}"));
                }
            } else if known.contains(*word) && commands.contains_key(&format!("{command} {word}")) {
                command = format!("{command} {word}");
            } else if command == PROGRAM && is_command {
                wrong.push(format!("there is no command `{command} {word}`"));
                break;
            }
        }
    }
    wrong
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_the_help_names_may_stand_in_a_document() {
        let commands = commands(
            "command triumvir: --help list kv\ncommand triumvir list: --ended\ncommand triumvir kv: get\n\
             command triumvir kv get: --at",
        );
        let wrong = |text: &str| -> Vec<_> {
            let code = code(text).into_iter();
            code.flat_map(|code| missing(&code, &commands)).collect()
        };
        for right in [
            "`triumvir list --ended`",
            "    triumvir kv get \\\n --at stock book | less",
            "triumvir lists",
        ] {
            assert!(wrong(right).is_empty(), "{right}: {:?}", wrong(right));
        }
        assert_eq!(
            wrong("`triumvir list --all`"),
            ["`triumvir list` has no option --all"]
        );
        assert_eq!(
            wrong("```\ntriumvir show\n```"),
            ["there is no command `triumvir show`"]
        );
        let settings: Vec<_> = settings_in("`join = true`, `a.b = 1` and join = 1").collect();
        assert_eq!(settings, ["join"]);
        let variables: Vec<_> = variables_in("`TRIUMVIR_TLS=x`, TRIUMVIR_…").collect();
        assert_eq!(variables, ["TRIUMVIR_TLS"]);
    }
}
