//! Opens the desktop's browser, without telling the secret to other users of this machine.
//!
//! They can read the arguments of every process. So the argument is a file that only this user can read, and the file leads
//! to the address.

use std::io::{self, Write as _};
use std::process::{Command, Stdio};
use std::thread;

use tempfile::TempPath;

/// Opens `url`, if there is a browser. The file is deleted when its path is dropped.
pub(crate) fn open(url: &str) -> io::Result<TempPath> {
    // It gets the mode 0600.
    let mut file = tempfile::Builder::new()
        .prefix("triumvir-console-")
        .suffix(".html")
        .tempfile()?;
    writeln!(
        file,
        r#"<!doctype html><meta http-equiv="refresh" content="0; url={url}"><a href="{url}">Triumvir console</a>"#
    )?;
    let mut browser = Command::new("xdg-open");
    browser.arg(file.path()).stdin(Stdio::null());
    browser.stdout(Stdio::null()).stderr(Stdio::null());
    let mut browser = browser.spawn()?;
    // Without a desktop, it can run until the browser ends.
    thread::spawn(move || browser.wait());
    Ok(file.into_temp_path())
}
