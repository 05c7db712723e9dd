//! The logs of the simulated processes. Alarms and panics are kept, because they must not happen.

use std::io::{self, Write};

use tracing_subscriber::EnvFilter;

use crate::verdict::ALARMS;

/// Collects alarms, and prints what `filter` lets through.
pub(crate) fn install(filter: Option<&str>) {
    let prints = filter.is_some();
    tracing_subscriber::fmt()
        .with_env_filter(EnvFilter::new(filter.unwrap_or("warn")))
        .with_ansi(false)
        .with_writer(move || Lines { prints })
        .init();
    let usual = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        usual(panic);
        note(&format!("{panic}\n"));
    }));
}

fn note(line: &str) {
    let mut alarms = ALARMS.lock();
    alarms.push(line.to_owned());
}

struct Lines {
    prints: bool,
}

impl Write for Lines {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(line);
        if text.contains("ALARM") {
            note(&text);
        }
        if self.prints {
            eprint!("{} {text}", crate::network::running());
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
