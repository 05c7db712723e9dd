//! Lists the public classes of the packages for Java with their members, from what `javap` prints.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use super::items::Items;
use super::packages::JARS;
use crate::java;
use crate::process::{self, root, run};

/// A caller does not notice whether a member has one of these.
const UNSEEN: [&str; 4] = ["abstract ", "default ", "synchronized ", "volatile "];

pub(super) fn items() -> anyhow::Result<Items> {
    // With `compile`, the class paths would differ from those of the tests, which Maven would then compile again.
    let mut build = java::maven("package");
    build.args(["--quiet", "-Dmaven.test.skip.exec", "-Dmaven.javadoc.skip"]);
    run(build.args(["--also-make", "--projects", &JARS.join(",")]))?;
    let mut files = Vec::new();
    for module in JARS {
        let module = root().join("clients/java").join(module);
        collect(&module.join("target/classes"), &mut files)?;
    }
    let mut javap = process::command("javap");
    Ok(parse(&process::output(
        javap.arg("-protected").args(files),
    )?))
}

fn collect(directory: &Path, files: &mut Vec<PathBuf>) -> anyhow::Result<()> {
    for entry in std::fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() && !path.ends_with("internal") {
            collect(&path, files)?;
        } else if path.extension().is_some_and(|end| end == "class") {
            files.push(path);
        }
    }
    Ok(())
}

/// The shape of a class is its kind, and the methods that a user must implement.
fn parse(printed: &str) -> Items {
    let mut items = Items::new();
    for class in printed.replace("java.lang.", "").split("\n}") {
        let mut lines = class.lines().skip_while(|line| !line.ends_with(" {"));
        let Some(header) = lines.next().and_then(|line| line.strip_prefix("public ")) else {
            continue;
        };
        let words = words(header);
        let kind: Vec<_> = words
            .iter()
            .copied()
            .take_while(|word| !word.contains('.'))
            .collect();
        let name = words[kind.len()];
        for base in &words[kind.len() + 1..] {
            if !["", "{", "extends", "implements"].contains(base) {
                items.insert(format!("{name} is {base}"), String::new());
            }
        }
        let mut required = Vec::new();
        for line in lines {
            let member = line.trim().trim_end_matches(';').to_owned();
            let member = UNSEEN.iter().fold(member, |it, word| it.replace(word, ""));
            items.insert(format!("{name}: {member}"), String::new());
            if line.contains(" abstract ") {
                required.extend(line.split('(').next().and_then(|it| it.rsplit(' ').next()));
            }
        }
        required.sort_unstable();
        items.insert(name.to_owned(), [kind, required].concat().join(" "));
    }
    without_hidden(items)
}

/// No program can name a public class inside one that is not public.
fn without_hidden(mut items: Items) -> Items {
    let public: BTreeSet<String> = items.keys().map(|it| class_of(it).to_owned()).collect();
    items.retain(|path, _| {
        let mut ends = class_of(path).match_indices('$');
        ends.all(|(end, _)| public.contains(path.split_at(end).0))
    });
    items
}

fn class_of(path: &str) -> &str {
    path.split([' ', ':', '<']).next().unwrap_or(path)
}

/// Splits at the spaces and commas outside of angle brackets.
fn words(header: &str) -> Vec<&str> {
    let mut depth = 0;
    let splits = |letter: char| {
        depth += i32::from(letter == '<') - i32::from(letter == '>');
        depth == 0 && matches!(letter, ' ' | ',')
    };
    header.split(splits).collect()
}

#[cfg(test)]
mod tests {
    use super::super::items::breaks;
    use super::*;

    const RELEASED: &str = "Compiled from \"A.java\"
public interface p.A extends p.B<p.C, p.D> {
  public abstract void run(int);
  public default void stop();
}
final class p.Hidden {
  public void help();
}
public interface p.Hidden$Mark {
}
public interface p.A$Part {
}
";

    #[test]
    fn a_class_may_grow_but_not_demand_more() {
        let found = |from, to| breaks(&parse(RELEASED), &parse(&RELEASED.replace(from, to))).len();
        assert_eq!(
            found("stop();", "stop();\n  public default void more();"),
            0
        );
        assert_eq!(found("p.D>", "p.D>, p.E"), 0);
        assert_eq!(found("help", "other"), 0);
        assert_eq!(found("Mark", "Other"), 0);
        assert_eq!(found("Part", "Other"), 1);
        assert_eq!(
            found("stop();", "stop();\n  public abstract void more();"),
            1
        );
        assert_eq!(found("(int)", "(long)"), 1);
        assert_eq!(found("p.D", "p.E"), 1);
    }
}
