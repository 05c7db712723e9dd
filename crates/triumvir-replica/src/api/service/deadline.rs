//! Computes a call's deadline from its `grpc-timeout` header or from the default.

use std::time::Duration;

use tokio::time::Instant;
use tonic::metadata::MetadataMap;

/// The replica answers a little before the caller's deadline, so that the answer arrives in time. It
/// answers earlier by a tenth of the caller's timeout, but at most by this time.
const MARGIN_MAX: Duration = Duration::from_millis(100);

/// The maximum time that a call may wait.
const TIME_MAX: Duration = Duration::from_secs(86_400);

/// When to answer the call at the latest.
pub(super) fn deadline(metadata: &MetadataMap, default: Duration) -> Instant {
    let stated = metadata
        .get("grpc-timeout")
        .and_then(|value| value.to_str().ok())
        .and_then(parse);
    within(stated.unwrap_or(default))
}

/// When to answer a caller that waits for `time`.
pub(super) fn within(time: Duration) -> Instant {
    let time = time.min(TIME_MAX);
    Instant::now() + (time - MARGIN_MAX.min(time / 10))
}

/// Parses a timeout in gRPC's format: at most eight digits and a unit.
fn parse(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    if digits.len() > 8 {
        return None;
    }
    let number: u64 = digits.parse().ok()?;
    match unit {
        "H" => Some(Duration::from_secs(number * 3600)),
        "M" => Some(Duration::from_secs(number * 60)),
        "S" => Some(Duration::from_secs(number)),
        "m" => Some(Duration::from_millis(number)),
        "u" => Some(Duration::from_micros(number)),
        "n" => Some(Duration::from_nanos(number)),
        _ => None,
    }
    .map(|time| time.min(TIME_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_grpc_timeouts() {
        for (text, millis) in [("1S", 1000), ("20m", 20), ("3000u", 3), ("2M", 120_000)] {
            assert_eq!(parse(text), Some(Duration::from_millis(millis)), "{text}");
        }
        assert_eq!(parse("99999999H"), Some(Duration::from_secs(86_400)));
        for text in ["", "S", "1", "1x", "-1S", "123456789S", "\u{e9}"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
