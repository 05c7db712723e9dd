//! Sends the commits of all callers over one gRPC stream per replica. Commits that wait at the same
//! time go into one frame, which is cheaper than one call for each. If the stream breaks, all
//! waiting callers get its error.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use prost::Message as _;
use tokio::sync::mpsc::error::SendError;
use tokio::sync::{mpsc, oneshot};
use tonic::{Response, Status, Streaming};
use triumvir_transport::Link;
use triumvir_wire::limits::FRAME_COMMITS_MAX;
use triumvir_wire::status::LEADER_METADATA;
use triumvir_wire::v1::numbered_answer::Result as Answered;
use triumvir_wire::{Code, Failure, v1};

use crate::stub::{timed, transactions};

/// The maximum number of commits that wait for the stream.
const WAITING_MAX: usize = 1024;
/// The maximum number of frames that wait for the connection.
const FRAMES_MAX: usize = 4;
/// The maximum size of a request in the stream. A larger request would delay the others, so it is
/// sent with a separate call. With this limit, a full frame has at most 8 MiB, which every replica
/// accepts.
const REQUEST_BYTES_MAX: usize = 64 << 10;

type Answer = Result<Response<v1::CommitResponse>, Status>;

#[derive(Debug)]
struct Waiting {
    request: v1::CommitRequest,
    time: Duration,
    answer: oneshot::Sender<Answer>,
}

/// The stream of commits to one replica. It is opened when it is needed, and again after it has
/// failed.
#[derive(Debug, Default)]
pub(crate) struct CommitStream {
    waiting: Mutex<Option<mpsc::Sender<Waiting>>>,
}

impl CommitStream {
    /// Sends a commit over `channel` and waits for the answer. `time` is the timeout for the
    /// replica. Needs a tokio runtime.
    pub(crate) async fn commit(
        &self,
        channel: Link,
        request: v1::CommitRequest,
        time: Duration,
    ) -> Answer {
        if request.encoded_len() > REQUEST_BYTES_MAX {
            let request = timed(request, time);
            return transactions(channel).commit(request).await;
        }
        let (answer, answered) = oneshot::channel();
        let mut waiting = Waiting {
            request,
            time,
            answer,
        };
        while let Err(SendError(unsent)) = self.sender(channel.clone()).send(waiting).await {
            waiting = unsent; // The stream has just ended. Use the next one.
        }
        let lost = || Status::from(Failure::from(Code::Transport));
        answered.await.unwrap_or_else(|_| Err(lost()))
    }

    fn sender(&self, channel: Link) -> mpsc::Sender<Waiting> {
        let mut known = self.waiting.lock();
        if let Some(sender) = known.as_ref().filter(|sender| !sender.is_closed()) {
            return sender.clone();
        }
        let (sender, waiting) = mpsc::channel(WAITING_MAX);
        tokio::spawn(Stream::default().run(channel, waiting));
        known.insert(sender).clone()
    }
}

/// An open stream. Maps the number of each commit to the caller that waits for its answer.
#[derive(Debug, Default)]
struct Stream {
    next: u64,
    callers: HashMap<u64, oneshot::Sender<Answer>>,
}

impl Stream {
    async fn run(mut self, channel: Link, mut waiting: mpsc::Receiver<Waiting>) {
        let broken = match self.exchange(channel, &mut waiting).await {
            Ok(()) => return,
            Err(status) => status,
        };
        // Sending fails if the caller has timed out.
        for (_, caller) in self.callers {
            let _ = caller.send(Err(broken.clone()));
        }
        waiting.close();
        while let Some(unsent) = waiting.recv().await {
            let failure = Failure::new(Code::Unreachable, broken.message());
            let _ = unsent.answer.send(Err(failure.into()));
        }
    }

    /// Sends commits and receives answers. Returns `Ok` when the client was dropped and all commits
    /// are answered.
    async fn exchange(
        &mut self,
        channel: Link,
        waiting: &mut mpsc::Receiver<Waiting>,
    ) -> Result<(), Status> {
        let mut gathered = Vec::new();
        if waiting.recv_many(&mut gathered, FRAME_COMMITS_MAX).await == 0 {
            return Ok(());
        }
        // Enqueue the first frame before opening the stream: `commit_many` waits for the replica's
        // headers, and the replica sends none before it has a frame.
        let (frames, outgoing) = mpsc::channel(FRAMES_MAX);
        let closed = |_| Status::unavailable("the stream is closed");
        frames
            .send(self.frame(&mut gathered))
            .await
            .map_err(closed)?;
        let outgoing = futures::stream::unfold(outgoing, |mut outgoing| async move {
            let frame = outgoing.recv().await?;
            Some((frame, outgoing))
        });
        let mut client = transactions(channel);
        let mut answers = client.commit_many(outgoing).await?.into_inner();
        let mut ended = false;
        while !(ended && self.callers.is_empty()) {
            tokio::select! {
                answer = Self::next(&mut answers) => self.answer(answer?),
                count = waiting.recv_many(&mut gathered, FRAME_COMMITS_MAX), if !ended => {
                    ended = count == 0;
                    if !ended {
                        let frame = self.frame(&mut gathered);
                        self.send(&frames, frame, &mut answers).await?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Sends a frame. Receives answers while the queue is full, so that both sides cannot block
    /// each other.
    async fn send(
        &mut self,
        frames: &mpsc::Sender<v1::CommitFrame>,
        frame: v1::CommitFrame,
        answers: &mut Streaming<v1::CommitAnswers>,
    ) -> Result<(), Status> {
        loop {
            tokio::select! {
                room = frames.reserve() => {
                    let closed = |_| Status::unavailable("the stream is closed");
                    room.map_err(closed)?.send(frame);
                    return Ok(());
                }
                answer = Self::next(answers) => self.answer(answer?),
            }
        }
    }

    async fn next(answers: &mut Streaming<v1::CommitAnswers>) -> Result<v1::CommitAnswers, Status> {
        let ended = || Status::unavailable("the replica has ended the stream");
        answers.message().await?.ok_or_else(ended)
    }

    fn frame(&mut self, gathered: &mut Vec<Waiting>) -> v1::CommitFrame {
        let numbered = gathered.drain(..).map(|waiting| {
            let number = self.next;
            self.next += 1;
            self.callers.insert(number, waiting.answer);
            let millis = waiting.time.as_millis().max(1);
            v1::NumberedCommit {
                number,
                request: Some(waiting.request),
                timeout_millis: u64::try_from(millis).unwrap_or(u64::MAX),
            }
        });
        v1::CommitFrame {
            commits: numbered.collect(),
        }
    }

    fn answer(&mut self, frame: v1::CommitAnswers) {
        let leader = frame
            .leader
            .parse()
            .ok()
            .filter(|_| !frame.leader.is_empty());
        for answer in frame.answers {
            let Some(caller) = self.callers.remove(&answer.number) else {
                continue;
            };
            let result = match answer.result {
                Some(Answered::Response(response)) => {
                    let mut response = Response::new(response);
                    if let Some(leader) = &leader {
                        let metadata = response.metadata_mut();
                        metadata.insert(
                            LEADER_METADATA,
                            tonic::metadata::MetadataValue::clone(leader),
                        );
                    }
                    Ok(response)
                }
                Some(Answered::Refusal(refusal)) => Err(Failure::from(refusal).into()),
                None => Err(Status::internal("the answer is empty")),
            };
            // Sending fails if the caller has timed out.
            let _ = caller.send(result);
        }
    }
}
