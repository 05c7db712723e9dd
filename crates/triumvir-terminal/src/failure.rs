//! The error that a command ends with: a message, a code, what to do next, and the exit status.

use std::fmt;

use triumvir_client::{Applied, BuildError, Code};

use crate::exit::Exit;
use crate::paint::{Paint, Tone};

/// The help of a command that this program was built without: what it supports, and the cargo
/// feature that adds it.
#[macro_export]
macro_rules! not_built {
    ($name:literal, $feature:literal) => {
        concat!(
            "This program was built without support for ",
            $name,
            ". To build it with that support:\n  cargo install --locked --path crates/triumvir-cli --features ",
            $feature
        )
    };
}

/// The error that a command ends with. [`Output`](crate::output::Output) writes it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Failure {
    /// The exit status.
    pub exit: Exit,
    /// The stable code, `TV` and four digits, if the error has one.
    pub code: Option<String>,
    /// What happened.
    pub message: String,
    /// Whether the transaction was applied: `not-applied`, `applied` or `unknown`.
    pub applied: Option<&'static str>,
    /// What the user can do next.
    pub next: Option<String>,
}

impl Failure {
    /// A failure with only a message.
    pub fn new(exit: Exit, message: impl Into<String>) -> Self {
        Self {
            exit,
            code: None,
            message: message.into(),
            applied: None,
            next: None,
        }
    }

    /// A wrong command line or configuration.
    pub fn usage(message: impl Into<String>) -> Self {
        Self::new(Exit::Usage, message)
    }

    /// Adds what to do next.
    #[must_use]
    pub fn next(mut self, next: impl Into<String>) -> Self {
        self.next = Some(next.into());
        self
    }

    /// A failure with a code, and the advice that belongs to the code.
    pub fn coded(exit: Exit, code: Code, message: impl Into<String>) -> Self {
        let code_text = Some(code.as_str().to_owned());
        Self {
            code: code_text,
            ..Self::new(exit, message)
        }
        .next(code.next())
    }

    /// The failure of a process that cannot start or continue. The advice is `next`. For codes
    /// about the disk, it is the advice that belongs to the code.
    pub fn stopped(code: Option<Code>, message: String, next: &str) -> Self {
        match code {
            Some(code @ (Code::DiskFailed | Code::DataDamaged)) => {
                Self::coded(Exit::Internal, code, message)
            }
            Some(code) => Self::coded(Exit::Internal, code, message).next(next),
            None => Self::new(Exit::Internal, message).next(next),
        }
    }

    /// Converts any error. An error that is not a `Failure` becomes an internal error. Its message
    /// has the causes, too.
    pub fn of(error: &anyhow::Error) -> Self {
        match error.downcast_ref::<Self>() {
            Some(failure) => failure.clone(),
            None => Self::new(Exit::Internal, format!("{error:#}")),
        }
    }

    /// The text for people, on several lines.
    pub fn text(&self, paint: Paint) -> String {
        let head = match &self.code {
            Some(code) => format!("error[{code}]:"),
            None => "error:".to_owned(),
        };
        let mut text = format!("{} {}", paint.tone(Tone::Bad, head), self.message);
        if let Some(next) = &self.next {
            let next = next.replace('\n', "\n        ");
            text.push_str(&format!("\n  {} {next}", paint.tone(Tone::Strong, "next:")));
        }
        text
    }

    /// The JSON for programs.
    pub fn json(&self) -> serde_json::Value {
        serde_json::json!({
            "error": {
                "code": self.code,
                "message": self.message,
                "applied": self.applied,
                "next": self.next,
                "exit": self.exit.code(),
            }
        })
    }
}

/// An error of the client library.
impl From<triumvir_client::Failure> for Failure {
    fn from(failure: triumvir_client::Failure) -> Self {
        let code = failure.code;
        let exit = match (failure.applied, code.grpc()) {
            (Applied::Applied, _) => Exit::Ok,
            (Applied::Unknown, _) => Exit::Unknown,
            (Applied::NotApplied, tonic::Code::Unavailable | tonic::Code::DeadlineExceeded) => {
                Exit::Unreachable
            }
            (Applied::NotApplied, tonic::Code::Internal) => Exit::Internal,
            (Applied::NotApplied, _) if code == Code::BadSettings => Exit::Usage,
            (Applied::NotApplied, _) => Exit::Refused,
        };
        let title = code.title();
        let mut message = match failure.detail.as_str() {
            "" => title.to_owned(),
            detail if detail == title => title.to_owned(),
            detail => format!("{title}: {detail}"),
        };
        if failure.applied == Applied::Unknown && code.applied() != Applied::Unknown {
            message = format!("{}. The last error: {message}", failure.applied.sentence());
        }
        let mut next = code.next().to_owned();
        // `NoLeader` means that the leader cannot be reached, so its address does not help.
        let name_leader = code.is_retryable() && code != Code::NoLeader;
        if let Some(leader) = failure.leader.as_ref().filter(|_| name_leader) {
            next.push_str(&format!(" (the leader is {leader})"));
        }
        let applied = Some(failure.applied.as_str());
        Self {
            applied,
            ..Self::coded(exit, code, message)
        }
        .next(next)
    }
}

/// Settings that the client library refuses.
impl From<BuildError> for Failure {
    fn from(error: BuildError) -> Self {
        triumvir_client::Failure::from(error).into()
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Failure {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_person_reads_code_message_and_next_step() {
        let mut failure = Failure::new(Exit::Refused, "id in use").next("choose another id");
        failure.code = Some("TV0003".into());
        assert_eq!(
            failure.text(Paint::new(false)),
            "error[TV0003]: id in use\n  next: choose another id"
        );
        assert_eq!(failure.json()["error"]["exit"], 5);
    }

    #[test]
    fn an_error_of_another_type_becomes_an_internal_error_with_its_causes() {
        let error = anyhow::anyhow!("disk full").context("cannot write");
        let failure = Failure::of(&error);
        assert_eq!(failure.exit, Exit::Internal);
        assert_eq!(failure.message, "cannot write: disk full");
    }

    #[test]
    fn the_exit_status_says_whether_the_transaction_was_applied() {
        let cases = [
            (Code::Unreachable, Exit::Unreachable),
            (Code::NoLeader, Exit::Unreachable),
            (Code::OutcomeUnknown, Exit::Unknown),
            (Code::IdInUse, Exit::Refused),
            (Code::Busy, Exit::Refused),
            (Code::BadSettings, Exit::Usage),
        ];
        for (code, exit) in cases {
            let failure = Failure::from(triumvir_client::Failure::from(code));
            assert_eq!(failure.exit, exit, "{code}");
            assert_eq!(failure.code.as_deref(), Some(code.as_str()));
        }
    }

    #[test]
    fn a_failure_under_a_context_is_still_found() {
        let error = anyhow::Error::new(Failure::usage("no such thing")).context("while reading");
        assert_eq!(Failure::of(&error).exit, Exit::Usage);
    }
}
