//! Replaces `triumvir outbox` in a program that was built without it.

use std::ffi::OsString;
use std::process::ExitCode;

use crate::failure::Failure;
use crate::globals::Globals;
use crate::output::Output;

pub(crate) const HELP: &str = triumvir_terminal::not_built!("outboxes", "outbox");

/// Accepts the arguments of the real command.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, hide = true)]
    ignored: Vec<OsString>,
}

/// # Errors
///
/// Always.
pub(crate) async fn run(_: Args, _: &Globals, _: &Output) -> anyhow::Result<ExitCode> {
    Err(Failure::usage(HELP).into())
}
