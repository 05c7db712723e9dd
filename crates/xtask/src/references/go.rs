//! The reference of the packages for Go, from `go doc`.

use super::markdown::{block, text};
use super::output;
use crate::process::{self, root};

const PACKAGES: [&str; 4] = [".", "./triumvirpgx", "./triumvirgorm", "./triumvirtest"];

const INTRODUCTION: &str = "# Go reference

This page has all that the module `triumvir.dev/triumvir` exports, as `go doc -all` prints it. [The guide for Go](../use/go.md) says how to install and use it.

";

const SECTIONS: [&str; 4] = ["CONSTANTS", "VARIABLES", "FUNCTIONS", "TYPES"];

pub(super) fn page() -> anyhow::Result<String> {
    let mut page = INTRODUCTION.to_owned();
    for package in PACKAGES {
        let mut go = process::command("go");
        go.args(["doc", "-all", package]);
        page += &convert(&output(go.current_dir(root().join("clients/go")))?);
    }
    while page.contains("\n\n\n") {
        page = page.replace("\n\n\n", "\n\n");
    }
    Ok(page)
}

fn convert(printed: &str) -> String {
    let mut lines = printed.lines();
    let path = lines.next().and_then(|line| line.split('"').nth(1));
    let mut page = format!("## Package {}\n", path.unwrap_or_default());
    // The comment of a declaration is indented, and that of the package is not.
    let mut margin = "";
    while let Some(line) = lines.next() {
        if SECTIONS.contains(&line) {
            margin = "    ";
        } else if let Some(comment) = line.strip_prefix(margin).or(line.is_empty().then_some("")) {
            page += &match comment.starts_with([' ', '\t']) {
                true => format!("{comment}\n"),
                false => text(comment) + "\n",
            };
        } else {
            let mut code = line.to_owned();
            while line.ends_with(['{', '('])
                && let Some(next) = lines.next()
            {
                code = code + "\n" + next;
                if next.starts_with(['}', ')']) && !next.ends_with(['{', '(']) {
                    break;
                }
            }
            page += &format!("\n### {}\n\n{}", title(line), block("go", &code));
        }
    }
    page + "\n"
}

/// Such as `func Client.Transact`, for the first line of a declaration.
fn title(line: &str) -> String {
    let (keyword, rest) = line.split_once(' ').unwrap_or((line, ""));
    let method = rest
        .strip_prefix('(')
        .and_then(|rest| rest.split_once(") "));
    let (owner, rest) = match method {
        Some((receiver, rest)) => (receiver.rsplit([' ', '*']).next(), rest),
        None => (None, rest),
    };
    let name = owner.into_iter().chain(rest.split([' ', '(', '[']).next());
    match (keyword, name.collect::<Vec<_>>().join(".").as_str()) {
        ("var", "") => "Variables".to_owned(),
        ("const", "") => "Constants".to_owned(),
        (_, name) => format!("{keyword} {name}"),
    }
}
