//! What the answer of a receiver means.

use std::time::{Duration, SystemTime};

use http_body_util::{BodyExt as _, Limited};
use hyper::Response;
use hyper::header::RETRY_AFTER;
use tokio::time::timeout;
use triumvir_messages::records::Undelivered;

/// The status decides. The body is read only so that the connection can be used again, and for people.
const BODY_BYTES_MAX: usize = 64 << 10;
const BODY_TIME_MAX: Duration = Duration::from_secs(1);
const SHOWN_MAX: usize = 200;

pub(crate) async fn read(response: Response<reqwest::Body>) -> Result<(), Undelivered> {
    let (head, body) = response.into_parts();
    let body = timeout(BODY_TIME_MAX, Limited::new(body, BODY_BYTES_MAX).collect());
    let body = body.await.ok().and_then(Result::ok);
    let status = head.status;
    if status.is_success() {
        return Ok(());
    }
    let body = body.map(|body| body.to_bytes()).unwrap_or_default();
    let body = String::from_utf8_lossy(&body[..body.len().min(SHOWN_MAX)]);
    let why = match status.is_redirection() {
        true => format!("the receiver answered {status}, and redirects are not followed"),
        false => format!("the receiver answered {status}: {:?}", body.trim()),
    };
    let asked = head.headers.get(RETRY_AFTER);
    let asked = asked.and_then(|value| retry_after(value.to_str().ok()?, SystemTime::now()));
    Err(match (asked, status.as_u16()) {
        (Some(time), _) => Undelivered::away(why).retry_after(time),
        (None, 300..=399 | 401 | 407 | 408 | 429 | 502..=504) => Undelivered::away(why),
        (None, _) => Undelivered::refused(why),
    })
}

/// The header has seconds, or a date.
fn retry_after(value: &str, now: SystemTime) -> Option<Duration> {
    if let Ok(seconds) = value.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let date = httpdate::parse_http_date(value).ok()?;
    Some(date.duration_since(now).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(60);
        let seconds = |value| retry_after(value, now).map(|time| time.as_secs());
        assert_eq!(seconds("120"), Some(120));
        assert_eq!(seconds("Thu, 01 Jan 1970 00:01:30 GMT"), Some(30));
        assert_eq!(seconds("Thu, 01 Jan 1970 00:00:30 GMT"), Some(0));
        assert_eq!(seconds("-1"), None);
        assert_eq!(seconds("soon"), None);
    }
}
