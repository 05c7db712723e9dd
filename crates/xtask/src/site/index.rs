//! Reads the manual's index. Its headings and lists become the site's table of contents.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};

use super::resolve;
use crate::process::{project_files, root};

pub(super) const PATH: &str = "docs/README.md";

pub(super) struct Index {
    /// Relative to the root.
    pub(super) pages: Vec<PathBuf>,
    /// The table of contents for mdBook.
    pub(super) summary: String,
}

impl Index {
    pub(super) fn read() -> anyhow::Result<Self> {
        let mut index = Self {
            pages: Vec::new(),
            summary: "# Summary\n\n".to_owned(),
        };
        let mut all = project_files()?;
        all.retain(|path| {
            path.starts_with("docs") && path.extension().is_some_and(|end| end == "md")
        });
        all.sort();
        // The first page is also the site's index.html.
        index.add("", "Introduction", "README.md".into());
        index.add("", "Index", PATH.into());
        for line in fs::read_to_string(root().join(PATH))?.lines() {
            if let Some(part) = line.strip_prefix("## ") {
                index.summary += &format!("\n# {part}\n\n");
            } else if line.starts_with("- [") {
                index.add_entry(line, &all)?;
            }
        }
        all.retain(|page| !index.pages.contains(page));
        ensure!(all.is_empty(), "{PATH} does not list {all:?}");
        Ok(index)
    }

    /// The first link of a `line` is an entry, and the others stand below it. So do the pages beside the index of a directory.
    fn add_entry(&mut self, line: &str, all: &[PathBuf]) -> anyhow::Result<()> {
        let links = line.split('[').filter_map(|rest| {
            let (title, rest) = rest.split_once("](")?;
            Some((title, resolve(Path::new(PATH), rest.split(')').next()?)))
        });
        for (at, (title, page)) in links.enumerate() {
            ensure!(
                !self.pages.contains(&page),
                "{PATH} lists {} twice",
                page.display()
            );
            self.add(if at == 0 { "- " } else { "  - " }, title, page.clone());
            let is_index = page.starts_with("docs") && page.ends_with("README.md");
            let is_below =
                |other: &&PathBuf| is_index && **other != page && other.parent() == page.parent();
            for other in all.iter().filter(is_below) {
                let text = fs::read_to_string(root().join(other))?;
                let title = text.lines().next().and_then(|line| line.strip_prefix("# "));
                let title = title.with_context(|| format!("{} has no title", other.display()))?;
                self.add(
                    if at == 0 { "  - " } else { "    - " },
                    title,
                    other.clone(),
                );
            }
        }
        Ok(())
    }

    fn add(&mut self, mark: &str, title: &str, page: PathBuf) {
        self.summary += &format!("{mark}[{title}]({})\n", page.display());
        self.pages.push(page);
    }
}
