//! Asks participants what they have prepared. A busy one with thousands of transactions answers after a page has stopped
//! waiting for it. The next page then shows this answer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};
use triumvir_client::{Code, Failure};
use triumvir_transport::Link;
use triumvir_wire::limits::RESPONSE_BYTES_MAX;
use triumvir_wire::v1::prepared_work_client::PreparedWorkClient;
use triumvir_wire::v1::{ListPreparedRequest, PreparedTransaction};

use crate::source::{ANSWER_TIME, request};

/// How long a participant may take. It is not asked again before.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(30);
/// How old an answer may be that a page shows in place of a new one.
const KEPT: Duration = ANSWER_TIME_MAX;

type Answer = Result<Arc<[PreparedTransaction]>, Failure>;

/// What participants have answered, by name.
#[derive(Debug, Default)]
pub(crate) struct PreparedWork(Mutex<BTreeMap<String, Asked>>);

#[derive(Debug, Default)]
struct Asked {
    question: Option<JoinHandle<Answer>>,
    last: Option<(Instant, Arc<[PreparedTransaction]>)>,
}

impl PreparedWork {
    /// What `participant` has prepared, with the sessions that wait behind it.
    pub(crate) async fn ask(
        &self,
        participant: &str,
        connect: impl FnOnce() -> Result<Link, Failure>,
    ) -> Answer {
        let mut asked = self.0.lock().remove(participant).unwrap_or_default();
        let mut question = match asked.question.take() {
            Some(question) => question,
            None => tokio::spawn(list(connect()?)),
        };
        let answer = match timeout(ANSWER_TIME, &mut question).await {
            Ok(answer) => answer.unwrap_or_else(|_| Err(Code::NoAnswer.into())),
            Err(_) => {
                asked.question = Some(question);
                let last = asked.last.as_ref().filter(|(at, _)| at.elapsed() <= KEPT);
                last.map_or_else(|| Err(Code::NoAnswer.into()), |(_, last)| Ok(last.clone()))
            }
        };
        if let (Ok(answer), None) = (&answer, &asked.question) {
            asked.last = Some((Instant::now(), answer.clone()));
        }
        self.0.lock().insert(participant.to_owned(), asked);
        answer
    }
}

async fn list(participant: Link) -> Answer {
    let request = request(ListPreparedRequest { waiting: true }, ANSWER_TIME_MAX);
    let participant = PreparedWorkClient::new(participant);
    let mut participant = participant.max_decoding_message_size(RESPONSE_BYTES_MAX);
    let asked = participant.list_prepared(request);
    // The participant may be gone, and then its machine does not answer either.
    let asked = timeout(ANSWER_TIME_MAX, asked).await;
    let asked = asked.map_err(|_| Failure::from(Code::NoAnswer))?;
    let answer = asked.map_err(|status| Failure::from_status(&status))?;
    Ok(answer.into_inner().transactions.into())
}
