//! Keeps a panic within the copy on whose thread it happens. The copy drops all its memory, as in a crash.

use std::cell::RefCell;
use std::collections::BTreeMap;

use parking_lot::Mutex;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::watch;

thread_local! {
    static OWNER: RefCell<Option<Panics>> = const { RefCell::new(None) };
}

/// The last panic of one copy.
#[derive(Clone, Debug, Default)]
pub(super) struct Panics(watch::Sender<Option<String>>);

impl Panics {
    /// Says that this thread works for the copy.
    pub(super) fn enter_thread(&self) {
        OWNER.with_borrow_mut(|owner| _ = owner.get_or_insert_with(|| self.clone()));
    }

    /// Waits for a panic.
    pub(super) async fn next(&self) -> String {
        // `self` has the sender.
        let _ = self.0.subscribe().wait_for(Option::is_some).await;
        self.take()
    }

    /// The text of the last panic, which is then forgotten.
    pub(super) fn take(&self) -> String {
        self.0.send_replace(None).unwrap_or_default()
    }
}

/// For a panic hook that would end the process. Returns true if the thread belongs to a copy. That copy then ends its
/// term and starts again, and the process can go on.
pub fn contain_panic(text: &str) -> bool {
    let contain = |owner: &RefCell<Option<Panics>>| {
        let panics = owner.try_borrow().ok()?.clone()?;
        panics.0.send_replace(Some(text.to_owned()));
        Some(())
    };
    OWNER.try_with(contain).ok().flatten().is_some()
}

/// Runs code of an adapter that belongs to no copy, on a thread of its own. A panic there is only an error.
///
/// # Errors
///
/// It has panicked, or there is no thread.
pub async fn contained<T: Send + 'static>(
    work: impl AsyncFnOnce() -> T + Send + 'static,
) -> Result<T, String> {
    let (sender, result) = tokio::sync::oneshot::channel();
    let run = move || {
        Panics::default().enter_thread();
        super::own_runtime().map(|runtime| drop(sender.send(runtime.block_on(work()))))
    };
    let started = std::thread::Builder::new().spawn(run);
    started.map_err(|error| format!("cannot start a thread: {error}"))?;
    let why = "the adapter has panicked, which is a bug";
    result.await.map_err(|_| why.to_owned())
}

/// A runtime of `participant` alone, for what must outlive its terms and its reloads. A panic there ends only its task.
///
/// # Errors
///
/// There are no threads.
pub fn lasting_runtime(participant: &str) -> std::io::Result<Handle> {
    static ALL: Mutex<BTreeMap<String, Runtime>> = Mutex::new(BTreeMap::new());
    let mut all = ALL.lock();
    if let Some(runtime) = all.get(participant) {
        return Ok(runtime.handle().clone());
    }
    let mut builder = Builder::new_multi_thread();
    builder
        .worker_threads(2)
        .on_thread_start(|| Panics::default().enter_thread());
    let runtime = builder.thread_name("triumvir-store").enable_all().build()?;
    Ok(all
        .entry(participant.to_owned())
        .or_insert(runtime)
        .handle()
        .clone())
}
