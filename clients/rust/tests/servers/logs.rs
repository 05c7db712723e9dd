//! What the crate has logged in this thread. A test and all its tasks have one thread.

use std::cell::RefCell;
use std::fmt::{Debug, Write as _};

use tracing::field::Field;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber};

thread_local! {
    static LINES: RefCell<Vec<String>> = RefCell::default();
}

struct Recorder;

pub(crate) fn record() {
    // Another test may have done so.
    let _ = tracing::subscriber::set_global_default(Recorder);
    LINES.take();
}

pub(crate) fn lines_with(words: &str) -> Vec<String> {
    LINES.with_borrow(|all| {
        all.iter()
            .filter(|it| it.contains(words))
            .cloned()
            .collect()
    })
}

impl Subscriber for Recorder {
    fn enabled(&self, about: &Metadata<'_>) -> bool {
        about.target().starts_with("triumvir::")
    }

    fn event(&self, event: &Event<'_>) {
        let mut line = String::new();
        event.record(&mut |field: &Field, value: &dyn Debug| {
            write!(line, "{field}={value:?} ").unwrap();
        });
        LINES.with_borrow_mut(|all| all.push(line));
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}
