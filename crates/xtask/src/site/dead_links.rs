//! Checks that each link in the built site leads to a file of the site, and to its heading.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::ensure;

use super::resolve;

pub(crate) fn check(site: &Path) -> anyhow::Result<()> {
    let mut pages = BTreeMap::new();
    read(site, Path::new(""), &mut pages)?;
    let mut dead = Vec::new();
    for (path, page) in &pages {
        let links = [" href=\"", " src=\""]
            .into_iter()
            .flat_map(|start| page.split(start).skip(1));
        let links = links.filter_map(|rest| rest.split('"').next());
        // The page for a server's error 404 has the root as its base.
        for link in links.filter(|link| !link.contains(':') && *link != "/") {
            let target = resolve(path, link);
            let is_there = match link.split_once('#').filter(|(_, id)| !id.is_empty()) {
                Some((_, id)) => pages
                    .get(&target)
                    .is_some_and(|page| page.contains(&format!(" id=\"{id}\""))),
                None => !target.starts_with("..") && site.join(&target).is_file(),
            };
            if !is_there {
                dead.push(format!("{}: {link}", path.display()));
            }
        }
    }
    ensure!(
        dead.is_empty(),
        "the site has dead links:\n{}",
        dead.join("\n")
    );
    Ok(())
}

/// Adds the HTML files in `directory`, by their path in the site.
fn read(
    site: &Path,
    directory: &Path,
    pages: &mut BTreeMap<PathBuf, String>,
) -> anyhow::Result<()> {
    for entry in fs::read_dir(site.join(directory))? {
        let path = directory.join(entry?.file_name());
        if site.join(&path).is_dir() {
            read(site, &path, pages)?;
        } else if path.extension().is_some_and(|end| end == "html") {
            pages.insert(path.clone(), fs::read_to_string(site.join(path))?);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_file_or_heading_is_named() {
        let site = tempfile::tempdir().unwrap();
        let links = [
            "a.html#b",
            "a.html#c",
            "d.html",
            "../a.html",
            "https://example.com",
        ];
        let links = links.map(|link| format!("<a href=\"{link}\" id=\"b\">"));
        fs::write(site.path().join("a.html"), links.concat()).unwrap();
        assert_eq!(
            check(site.path()).unwrap_err().to_string(),
            "the site has dead links:\na.html: a.html#c\na.html: d.html\na.html: ../a.html"
        );
    }
}
