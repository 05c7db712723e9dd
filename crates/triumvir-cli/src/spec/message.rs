//! `--publish` and the options that belong to it.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::{Arg, ArgAction, Command};
use triumvir_client::{Publish, publish, publish_bytes, tombstone};

/// The options that belong to the `--publish` before them.
pub(super) const OPTIONS: [&str; 6] = ["data", "base64", "tombstone", "key", "partition", "header"];

/// Adds the options for messages.
pub(super) fn augment(command: Command) -> Command {
    let publish = Arg::new("publish")
        .long("publish")
        .value_name("DESTINATION")
        .action(ArgAction::Append)
        .requires("at")
        .help("Publish a message through a participant that is a message broker");
    let option = |name| {
        let option = Arg::new(name).long(name);
        option.action(ArgAction::Append).requires("publish")
    };
    command.args([
        publish,
        option("data")
            .value_name("TEXT")
            .allow_hyphen_values(true)
            .help("The content of the preceding --publish"),
        option("base64")
            .value_name("BASE64")
            .help("The same for binary content"),
        option("tombstone")
            .num_args(0)
            .default_missing_value("")
            .help("No content: the message deletes its --key from a compacted topic"),
        option("key")
            .value_name("TEXT")
            .allow_hyphen_values(true)
            .help(
                "The key of the preceding --publish. Messages with the same key keep their order",
            ),
        option("partition").value_name("N").help(
            "The partition of the preceding --publish [default: the one that the key selects]",
        ),
        option("header")
            .value_name("NAME=VALUE")
            .help("A header of the preceding --publish"),
    ])
}

/// Makes a message of [`OPTIONS`] and their values.
pub(super) fn read(to: &str, options: &[(&str, String)]) -> Result<Publish, String> {
    let one_of = |names: &[&str]| {
        let mut found = options.iter().filter(|(name, _)| names.contains(name));
        match (found.next(), found.next()) {
            (Some((one, _)), Some((two, _))) => Err(format!("--{two} cannot follow --{one}")),
            (one, _) => Ok(one),
        }
    };
    let key = one_of(&["key"])?.map(|(_, key)| key);
    let mut message = match one_of(&["data", "base64", "tombstone"])? {
        Some(("data", text)) => publish(to, text),
        Some(("base64", text)) => {
            let bytes = STANDARD.decode(text);
            publish_bytes(to, bytes.map_err(|error| format!("--base64: {error}"))?)
        }
        Some(_) => tombstone(to, key.ok_or("--tombstone needs --key")?),
        None => return Err("it has no content: add --data, --base64 or --tombstone".to_owned()),
    };
    if let Some(key) = key {
        message = message.key(key);
    }
    if let Some((_, text)) = one_of(&["partition"])? {
        let wrong = |_| format!("--partition {text}: write a number, 0 or more");
        message = message.partition(text.parse().map_err(wrong)?);
    }
    for (_, header) in options.iter().filter(|(name, _)| *name == "header") {
        let wrong = || format!("--header {header}: write NAME=VALUE");
        let (name, value) = header.split_once('=').ok_or_else(wrong)?;
        message = message.header(name, value);
    }
    Ok(message)
}
