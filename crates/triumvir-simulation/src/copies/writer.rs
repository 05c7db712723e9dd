//! The writer of a term. It blocks while the server commits, so it needs a thread. That thread and the simulation take
//! turns: they never run at the same time, and so a seed still determines everything.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::task::Wake;
use std::thread;

use triumvir_participant::park_in_simulation;
use triumvir_storage::Steps;

use crate::network::{NodeId, set_running};

/// The simulation's side.
pub(super) struct Writer {
    steps: Steps,
    turns: Sender<()>,
    /// At the end of each turn: whether the batch still waits for the server.
    reports: Receiver<bool>,
    is_waiting: bool,
    is_answered: Arc<Flag>,
}

#[derive(Default)]
struct Flag(AtomicBool);

impl Wake for Flag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Relaxed);
    }
}

impl Writer {
    pub(super) fn new(node: NodeId, steps: Steps) -> Self {
        let ((turns, own_turns), (report, reports)) = (channel(), channel());
        let is_answered = Arc::<Flag>::default();
        let (waker, own_steps) = (is_answered.clone().into(), steps.clone());
        thread::spawn(move || {
            set_running(node);
            let ends = Rc::new((own_turns, report));
            let parked = ends.clone();
            park_in_simulation(waker, move || {
                let _ = parked.1.send(true);
                while parked.0.recv().is_err() {
                    // The simulation is over.
                    thread::park();
                }
            });
            while ends.0.recv().is_ok() {
                own_steps.write_batch();
                let _ = ends.1.send(false);
            }
        });
        Self {
            steps,
            turns,
            reports,
            is_waiting: false,
            is_answered,
        }
    }

    /// Whether it has begun a batch that is not written yet.
    pub(super) fn is_waiting(&self) -> bool {
        self.is_waiting
    }

    /// Whether it has something to do.
    pub(super) fn is_due(&self) -> bool {
        match self.is_waiting {
            true => self.is_answered.0.load(Relaxed),
            false => self.steps.is_due(),
        }
    }

    /// Lets it run until it waits for the server, or has written a batch. Returns whether it has.
    pub(super) fn take_turn(&mut self) -> bool {
        self.is_answered.0.store(false, Relaxed);
        self.turns.send(()).expect("the thread runs");
        self.is_waiting = self.reports.recv().expect("the thread runs");
        !self.is_waiting
    }

    /// Ends it. It must not be waiting.
    pub(super) fn stop(self) {
        self.steps.stop();
    }
}
