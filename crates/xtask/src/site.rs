//! Builds the manual as a site with mdBook, from the Markdown of the repository.

pub(crate) mod dead_links;
mod index;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Component, Path, PathBuf};

use anyhow::{Context as _, ensure};

use self::index::Index;
use crate::process::{self, root};
use crate::tidy::links;
use crate::tools;

const MDBOOK: &str = "mdbook=0.5";

/// Builds the site, checks its links, and returns its directory.
pub(crate) fn build() -> anyhow::Result<PathBuf> {
    let book = tempfile::tempdir()?;
    let index = Index::read()?;
    let write = |path: &Path, content: &[u8]| {
        let path = book.path().join(path);
        fs::create_dir_all(path.parent().context("a file has a directory")?)?;
        anyhow::Ok(fs::write(path, content)?)
    };
    let source = Path::new("src");
    write(&source.join("SUMMARY.md"), index.summary.as_bytes())?;
    for name in ["book.toml", "site.css"] {
        write(Path::new(name), &fs::read(root().join("docs").join(name))?)?;
    }
    for path in files(&index)? {
        let content = fs::read(root().join(&path))?;
        let staged = source.join(&path);
        match Kind::of(&path) {
            Kind::Page => write(
                &staged,
                with_links_to_views(String::from_utf8(content)?).as_bytes(),
            )?,
            Kind::Image => write(&staged, &content)?,
            Kind::Source => {
                let view = view(&path, &String::from_utf8(content)?);
                write(
                    Path::new(&format!("{}.html", staged.display())),
                    view.as_bytes(),
                )?;
            }
        }
    }
    let site = root().join("target/site");
    let mut mdbook = process::command(tools::conda(&[MDBOOK])?.join("mdbook"));
    process::run(
        mdbook
            .arg("build")
            .arg(book.path())
            .arg("--dest-dir")
            .arg(&site),
    )?;
    dead_links::check(&site)?;
    Ok(site)
}

/// The pages of the manual and all files to which they link, relative to the root.
pub(crate) fn manual() -> anyhow::Result<BTreeSet<PathBuf>> {
    files(&Index::read()?)
}

fn files(index: &Index) -> anyhow::Result<BTreeSet<PathBuf>> {
    let mut files: BTreeSet<_> = index.pages.iter().cloned().collect();
    for page in &index.pages {
        let text = fs::read_to_string(root().join(page));
        for link in links(&text.with_context(|| page.display().to_string())?) {
            let target = resolve(page, &link);
            let place = format!("{} links to {link}", page.display());
            ensure!(root().join(&target).is_file(), "{place}, which is no file");
            ensure!(
                Kind::of(&target) != Kind::Page || index.pages.contains(&target),
                "{place}, which {} does not list",
                index::PATH
            );
            files.insert(target);
        }
    }
    Ok(files)
}

#[derive(PartialEq, Eq)]
enum Kind {
    Page,
    Image,
    /// A browser would download most of these, so the site has a view of each.
    Source,
}

impl Kind {
    fn of(path: &Path) -> Self {
        match path.extension().and_then(|end| end.to_str()) {
            Some("md") => Self::Page,
            Some("png" | "svg") => Self::Image,
            _ => Self::Source,
        }
    }
}

/// The file that a relative link in `page` names.
fn resolve(page: &Path, link: &str) -> PathBuf {
    let mut target = page.to_owned();
    let path = link.split(['#', '?']).next().unwrap_or_default();
    if !path.is_empty() {
        target.pop();
    }
    for component in Path::new(path).components() {
        match component {
            Component::ParentDir if target.pop() => {}
            Component::CurDir => {}
            other => target.push(other),
        }
    }
    target
}

fn with_links_to_views(page: String) -> String {
    links(&page).iter().fold(page, |page, link| {
        let path = link.split('#').next().unwrap_or_default();
        match path.is_empty() || Kind::of(Path::new(path)) != Kind::Source {
            true => page,
            false => page.replace(&format!("]({link})"), &format!("]({path}.html)")),
        }
    })
}

/// A page that shows a source file.
fn view(path: &Path, content: &str) -> String {
    let escape = |text: &str| {
        text.replace('&', "&amp;")
            .replace('<', "&lt;")
            .replace('"', "&quot;")
    };
    let (name, content) = (escape(&path.to_string_lossy()), escape(content));
    format!(
        "<!DOCTYPE html>\n<meta charset=\"utf-8\">\n<meta name=\"color-scheme\" content=\"light dark\">\n\
         <title>{name}</title>\n<h3><code>{name}</code></h3>\n<pre>{content}</pre>\n"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_to_a_source_file_leads_to_its_view() {
        let page = "[a](../a.rs) [b](b.md#c) [d](#d) ![e](e.png) [f](../LICENSE) [a](../a.rs)";
        assert_eq!(
            with_links_to_views(page.to_owned()),
            "[a](../a.rs.html) [b](b.md#c) [d](#d) ![e](e.png) [f](../LICENSE.html) [a](../a.rs.html)"
        );
        assert!(view(Path::new("a.rs"), "</pre>").contains("<pre>&lt;/pre></pre>"));
    }
}
