//! The references of commands, settings and exit statuses.

use anyhow::Context as _;

use super::help::{Argument, Help};
use super::markdown::{block, codes, sentence, table, text};

const EXIT: &str = "\nExit status:\n";

const COMMANDS: &str = "# Commands

This page has every command of the program `triumvir`, as `--help` describes it.
[The command line](../run/command-line.md) explains the output and the errors, and [the exit statuses](exit-statuses.md) have a page of their own.

";

const SETTINGS: &str = "# Settings

This page has every setting of a replica (`triumvir server`) and of a participant, with its default.
A flag overrides its environment variable, which overrides the key in the TOML file of `--config`. A key with a dot is in a table of
that file: `raft.heartbeat` is `heartbeat` in `[raft]`. [The command line](../run/command-line.md) says more about that, and
[Databases](../run/databases.md#settings) describes the table that each hosted database has.

";

const STATUSES: &str = "# Exit statuses

Every command of `triumvir` ends with one of these exit codes. They never change their meaning.
[The command line](../run/command-line.md#exit-status) says how a script uses them.

";

pub(super) fn commands(helps: &[Help]) -> String {
    let row = |help: &Help| {
        let summary = help.about.split("\n\n").next().unwrap_or_default();
        let link = format!("[`{}`](#{})", help.command, slug(help));
        [link, sentence(&summary.replace('\n', " "))]
    };
    let overview = table(["command", "what it does"], helps[1..].iter().map(row));
    let sections: Vec<_> = helps.iter().map(command).collect();
    COMMANDS.to_owned() + &overview + &sections.concat()
}

fn command(help: &Help) -> String {
    let is_program = !help.command.contains(' ');
    let (global, own): (Vec<_>, Vec<_>) = help
        .arguments
        .iter()
        .partition(|one| one.is_global && !is_program);
    let row = |one: &Argument| {
        let variable = one
            .variable
            .iter()
            .map(|name| format!(" Variable: `{name}`."));
        let meaning = sentence(&one.meaning) + &variable.collect::<String>();
        [codes([&one.form]), default(one), meaning]
    };
    let mut options = match help.keys.is_empty() {
        true => table(["option", "default", "meaning"], own.into_iter().map(row)),
        false => format!(
            "Its options are [settings](settings.md#{}).\n\n",
            slug(help)
        ),
    };
    if !global.is_empty() {
        let flags = codes(global.iter().map(|one| one.flag()));
        options += &format!("[Global options](#triumvir): {flags}.\n\n");
    }
    let rest = help.rest.split(EXIT).next().filter(|_| is_program);
    let rest = block("text", rest.unwrap_or(&help.rest));
    let (about, usage) = (sentence(&help.about), block("text", &help.usage));
    format!("## {}\n\n{about}\n\n{usage}{options}{rest}", help.command)
}

pub(super) fn settings(helps: &[Help]) -> String {
    let (participants, replicas): (Vec<_>, Vec<_>) = helps
        .iter()
        .filter(|help| !help.keys.is_empty())
        .partition(|help| help.command.contains("participant"));
    let is_common = |one: &Argument| participants.iter().all(|help| help.arguments.contains(one));
    let mut page = SETTINGS.to_owned();
    for help in replicas {
        page += &format!("## {}\n\n{}", help.command, some_settings(help, |_| true));
    }
    page += "## triumvir participant\n\nEvery kind of participant has these settings.\n\n";
    page += &some_settings(participants[0], is_common);
    for help in &participants {
        let own = some_settings(help, |one| !is_common(one));
        let common = "It has [the settings of every participant](#triumvir-participant)";
        let end = if own.is_empty() { "." } else { ", and these." };
        page += &format!("## {}\n\n{common}{end}\n\n{own}", help.command);
    }
    page
}

fn some_settings(help: &Help, is_wanted: impl Fn(&Argument) -> bool) -> String {
    let row = |one: &Argument| {
        let is_its = |key: &&String| one.flag() == format!("--{}", key.replace(['.', '_'], "-"));
        let names = help.keys.iter().find(is_its).into_iter();
        let names = codes(names.chain([&one.form]).chain(&one.variable));
        [names, default(one), sentence(&one.meaning)]
    };
    let wanted = |one: &&Argument| !one.is_global && is_wanted(one);
    let rows = help.arguments.iter().filter(wanted).map(row);
    table(["key, flag and variable", "default", "meaning"], rows)
}

pub(super) fn exit_statuses(program: &Help) -> anyhow::Result<String> {
    let listed = program.rest.split_once(EXIT);
    let (_, listed) = listed.context("the help has no exit statuses")?;
    let listed = listed.replace("\n     ", " ");
    let rows = listed
        .lines()
        .filter_map(|line| line.trim().split_once(' '));
    let rows = rows.map(|(status, meaning)| [status.to_owned(), text(meaning)]);
    Ok(STATUSES.to_owned() + &table(["exit status", "meaning"], rows))
}

fn default(argument: &Argument) -> String {
    // A long list of addresses can then be wrapped.
    text(argument.default.as_deref().unwrap_or_default()).replace(",1", ", 1")
}

fn slug(help: &Help) -> String {
    help.command.replace(' ', "-")
}
