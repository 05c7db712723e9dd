//! Turns what waits for one participant into frames.

use tokio::sync::mpsc::error::TrySendError;
use triumvir_protocol::{ParticipantId, Request};
use triumvir_wire::{MemoryBudget, ids, limits, v1};

use super::{FrameHeader, Frames, Session};
use crate::observe::metrics;
use crate::state::input::QueuedFrame;

impl Session {
    pub(super) fn flush(
        &mut self,
        participant: ParticipantId,
        header: FrameHeader<'_>,
        memory: &MemoryBudget,
    ) -> Result<(), TrySendError<()>> {
        if !self.backlog.has_room(0) {
            return Err(TrySendError::Full(()));
        }
        let (frames, backlog) = (&self.frames, &self.backlog);
        let send = |frame, bytes| send(frames, frame, [memory, backlog], bytes);
        let hello = self.greeting.take();
        if self.ahead.is_some() {
            // The leader resends its requests when it has caught up.
            self.queue.clear();
            let greet = |hello| v1::CoordinatorFrame {
                hello: Some(hello),
                ..v1::CoordinatorFrame::default()
            };
            return hello.map_or(Ok(()), |hello| send(greet(hello), 0));
        }
        let mut frame = v1::CoordinatorFrame {
            hello,
            mark: header.decisions.mark().map(Into::into),
            epoch: header.coordinator.map_or(0, |leading| leading.epoch().0),
            unclaimed: self.unclaimed.drain(..).map(ids::txn_bytes).collect(),
            lost: std::mem::take(&mut self.lost),
            prove: std::mem::take(&mut self.prove),
            may_carry: true,
            ..v1::CoordinatorFrame::default()
        };
        let lost = header.decisions.past().bound;
        let horizon = (header.decisions.horizon(), lost);
        if self.horizon != Some(horizon) {
            self.horizon = Some(horizon);
            let notice = match header.coordinator {
                Some(leading) => leading.horizon_notice(header.decisions, participant),
                None => header.decisions.horizon_notice(participant),
            };
            frame.horizon = Some(notice.into());
        }
        if self.directory != Some(header.directory.version) {
            self.directory = Some(header.directory.version);
            frame.directory = Some(header.directory.wire.clone());
        }
        let mut bytes = 0;
        for outgoing in self.queue.drain(..) {
            let client = outgoing.client.as_deref().unwrap_or_default();
            let size = size_estimate(&outgoing.request) + client.len();
            let full = frame.messages.len() >= limits::FRAME_MESSAGES_MAX
                || bytes + size > limits::FRAME_BYTES_TARGET;
            if full && !frame.messages.is_empty() {
                let next = v1::CoordinatorFrame {
                    epoch: frame.epoch,
                    ..v1::CoordinatorFrame::default()
                };
                send(std::mem::replace(&mut frame, next), bytes)?;
                bytes = 0;
            }
            bytes += size;
            frame.messages.push(v1::CoordinatorMessage {
                awaited: outgoing.awaited,
                urgent: outgoing.urgent,
                client: client.to_owned(),
                trace_parent: outgoing.trace.map(|it| it.to_string()).unwrap_or_default(),
                ..(outgoing.txn, outgoing.digest, outgoing.request).into()
            });
        }
        send(frame, bytes)
    }
}

/// Queues a frame of `bytes`. It is lost if the queue is full.
fn send(
    frames: &Frames,
    frame: v1::CoordinatorFrame,
    budgets: [&MemoryBudget; 2],
    bytes: usize,
) -> Result<(), TrySendError<()>> {
    if !frame.messages.is_empty() {
        metrics::frame();
    }
    let queued = QueuedFrame {
        frame: Ok(frame),
        _charges: budgets.map(|budget| budget.charge(bytes)),
    };
    frames.try_send(queued).map_err(|error| match error {
        TrySendError::Full(_) => TrySendError::Full(()),
        TrySendError::Closed(_) => TrySendError::Closed(()),
    })
}

/// The approximate size of a request in bytes.
fn size_estimate(request: &Request) -> usize {
    match request {
        Request::CanCommit { terms, payload, .. } => {
            let payload = payload.as_ref().map_or(0, |payload| payload.len());
            128 + 5 * terms.participants.len() + payload
        }
        _ => 96,
    }
}
