//! What people write programs and scripts against: commands, settings, fields of JSON, HTTP, protobuf, metrics,
//! error codes and the Python package. Each line of `interfaces.txt` names one thing and its parts. Removing one is a break,
//! which needs a line in the changelog.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, ensure};
use prost::Message as _;
use prost_types::field_descriptor_proto::Label;
use prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorSet};
use serde_json::Value;
use triumvir_testkit::{Cluster, get};
use triumvir_tests::{System, path, python, run};
use triumvir_wire::Code;

use super::servers::Servers;
use super::{RECORD, setup};

/// The parts of each thing.
#[derive(Default)]
struct Interfaces(BTreeMap<String, BTreeSet<String>>);

impl Interfaces {
    fn add(&mut self, thing: &str, part: impl Into<String>) {
        let parts = self.0.entry(thing.to_owned()).or_default();
        parts.insert(part.into());
    }

    fn read(text: &str) -> anyhow::Result<Self> {
        let read = |line: &str| {
            let (thing, parts) = line.split_once(": ")?;
            let parts = parts.split(' ').map(str::to_owned).collect();
            Some((thing.to_owned(), parts))
        };
        let lines = text.lines().map(|line| read(line).context(line.to_owned()));
        Ok(Self(lines.collect::<anyhow::Result<_>>()?))
    }

    fn write(&self) -> String {
        let line = |(thing, parts): (&String, &BTreeSet<String>)| {
            let parts: Vec<_> = parts.iter().map(String::as_str).collect();
            format!("{thing}: {}\n", parts.join(" "))
        };
        self.0.iter().map(line).collect()
    }

    /// The things and parts that `later` lacks.
    fn missing_in(&self, later: &Self) -> Vec<String> {
        let has = |thing, part| later.0.get(thing).is_some_and(|parts| parts.contains(part));
        let all = self.0.iter();
        let all = all.flat_map(|(thing, parts)| parts.iter().map(move |part| (thing, part)));
        let missing = all.filter(|(thing, part)| !has(*thing, *part));
        missing
            .map(|(thing, part)| format!("{thing}: {part}"))
            .collect()
    }

    /// Adds a command with its options and variables, its settings, and its subcommands, as its help shows them.
    async fn add_command(&mut self, command: &[&str]) -> anyhow::Result<()> {
        let help = run(&[command, &["--help"]].concat()).await?.stdout;
        let name = format!("command triumvir {}", command.join(" "));
        let name = name.trim_end();
        let (mut section, mut option) = ("", "");
        for line in help.lines() {
            let words = line.trim_start();
            let indent = line.len() - words.len();
            let first = words.split([' ', ',', '[', ':']).next().unwrap_or_default();
            let has_options = section.starts_with("Options") || section == "Global options:";
            match (section, indent) {
                (_, 0) if line.is_empty() => {}
                (_, 0) if line.starts_with("Commands ") && line.ends_with(':') => {
                    section = "Commands:"
                }
                (_, 0) => section = line,
                ("Commands:", 2) => {
                    self.add(name, first);
                    if first != "help" {
                        Box::pin(self.add_command(&[command, &[first]].concat())).await?;
                    }
                }
                ("Exit status:", 2) => self.add("exit status", first),
                ("Operations:", 2) if words[first.len()..].starts_with(':') => {
                    self.add(name, first);
                }
                (_, 2..=6) if has_options => {
                    let long = words.find("--").map_or(words, |at| &words[at..]);
                    option = long.split([' ', '[']).next().unwrap_or_default();
                    self.add(name, option);
                }
                _ if has_options => {
                    if let Some(value) = words.strip_prefix("- ") {
                        let value = value.split(':').next().unwrap_or_default();
                        self.add(name, format!("{option}={value}"));
                    }
                }
                _ => {}
            }
            for start in ["[env: ", "[alias: "] {
                if let Some((_, rest)) = words.split_once(start) {
                    self.add(name, rest.split([']', '=']).next().unwrap_or_default());
                }
            }
        }
        if help.contains("--dump-config") {
            self.add_settings(command).await?;
        }
        Ok(())
    }

    /// Adds the keys of a process's configuration file.
    async fn add_settings(&mut self, command: &[&str]) -> anyhow::Result<()> {
        let dumped = run(&[command, &["--dump-config"]].concat()).await?.stdout;
        let name = format!("settings of triumvir {}", command.join(" "));
        let mut table = String::new();
        for line in dumped.lines() {
            if let Some(name) = line.strip_prefix('[') {
                table = name.replace(']', ".");
            } else if let Some((key, _)) = line.trim_start_matches("# ").split_once(' ') {
                self.add(&name, format!("{table}{key}"));
            }
        }
        Ok(())
    }

    /// Adds the fields of a value, and of the values in it.
    fn add_fields(&mut self, thing: &str, at: &str, value: &Value) {
        match value {
            Value::Object(fields) => {
                for (name, value) in fields {
                    let at = format!("{at}.{name}");
                    self.add_fields(thing, &at, value);
                    self.add(thing, at);
                }
            }
            Value::Array(items) => {
                for item in items {
                    self.add_fields(thing, at, item);
                }
            }
            _ => {}
        }
    }

    /// Adds the fields and the possible values that a JSON schema names.
    fn add_schema(&mut self, thing: &str, at: &str, schema: &Value) {
        if let Value::Array(items) = schema {
            for item in items {
                self.add_schema(thing, at, item);
            }
        }
        for (word, below) in schema.as_object().into_iter().flatten() {
            match (word.as_str(), below) {
                ("properties", Value::Object(fields)) => {
                    for (name, schema) in fields {
                        let at = format!("{at}.{name}");
                        self.add_schema(thing, &at, schema);
                        self.add(thing, at);
                    }
                }
                ("enum", Value::Array(values)) => {
                    for value in values {
                        self.add(thing, format!("{at}={value}"));
                    }
                }
                _ => self.add_schema(thing, at, below),
            }
        }
    }

    fn add_openapi(&mut self, document: &Value) -> anyhow::Result<()> {
        for (path, methods) in document["paths"].as_object().context("no paths")? {
            for (method, call) in methods.as_object().context("no methods")? {
                let name = format!("http {path}");
                self.add(&name, method);
                for parameter in call["parameters"].as_array().into_iter().flatten() {
                    let parameter = parameter["name"].as_str().context("no name")?;
                    self.add(&name, format!("{method}?{parameter}"));
                }
                let statuses = call["responses"].as_object().into_iter().flatten();
                for (status, _) in statuses.filter(|(status, _)| status.starts_with('2')) {
                    self.add(&name, format!("{method}={status}"));
                }
            }
        }
        let schemas = document["components"]["schemas"].as_object();
        for (name, schema) in schemas.context("no schemas")? {
            self.add_schema(&format!("http {name}"), "", schema);
        }
        Ok(())
    }

    /// Adds the names of metrics with their labels.
    fn add_metrics(&mut self, text: &str) {
        for line in text.lines().filter(|line| line.starts_with("triumvir_")) {
            let end = line.find(['{', ' ']).unwrap_or(line.len());
            let (name, labels) = line.split_at(end);
            let name = format!("metric {name}");
            self.add(&name, "value");
            // What is between the values of the labels.
            for between in labels.split('"').step_by(2) {
                if let Some(label) = between.strip_suffix('=') {
                    self.add(&name, label.trim_start_matches(['{', ',']));
                }
            }
        }
    }

    fn add_python(&mut self) -> anyhow::Result<()> {
        let line = python("clients/python/tests/interface.py")?;
        let mut describe = std::process::Command::new(&line[0]);
        describe.env("PYTHONPATH", path("clients/python/client/src"));
        let output = describe.arg("-B").arg(&line[1]).output()?;
        ensure!(output.status.success(), "{output:?}");
        self.0
            .extend(Self::read(&String::from_utf8(output.stdout)?)?.0);
        Ok(())
    }

    fn add_protobuf(&mut self) -> anyhow::Result<()> {
        for file in FileDescriptorSet::decode(triumvir_wire::DESCRIPTORS)?.file {
            for message in &file.message_type {
                self.add_message(file.package(), message);
            }
            for values in &file.enum_type {
                self.add_enum(file.package(), values);
            }
            for service in &file.service {
                let name = format!("protobuf {}.{}", file.package(), service.name());
                for method in &service.method {
                    let stream = |is_stream| if is_stream { "stream" } else { "" };
                    self.add(
                        &name,
                        format!(
                            "{}({}{}){}{}",
                            method.name(),
                            stream(method.client_streaming()),
                            method.input_type().trim_start_matches(".triumvir.v1."),
                            stream(method.server_streaming()),
                            method.output_type().trim_start_matches(".triumvir.v1.")
                        ),
                    );
                }
            }
        }
        Ok(())
    }

    fn add_message(&mut self, package: &str, message: &DescriptorProto) {
        let name = format!("{package}.{}", message.name());
        for field in &message.field {
            let kind = match field.type_name() {
                "" => field.r#type().as_str_name().trim_start_matches("TYPE_"),
                name => name.trim_start_matches(".triumvir.v1."),
            };
            let many = if field.label() == Label::Repeated {
                "*"
            } else {
                ""
            };
            let field = format!("{}={}:{kind}{many}", field.name(), field.number());
            self.add(&format!("protobuf {name}"), field);
        }
        for message in &message.nested_type {
            self.add_message(&name, message);
        }
        for values in &message.enum_type {
            self.add_enum(&name, values);
        }
    }

    fn add_enum(&mut self, package: &str, values: &EnumDescriptorProto) {
        for value in &values.value {
            let name = format!("protobuf {package}.{}", values.name());
            self.add(&name, format!("{}={}", value.name(), value.number()));
        }
    }

    /// Runs commands, and adds the fields of what they print.
    async fn add_outputs(&mut self, system: &System, lines: &[&str]) -> anyhow::Result<()> {
        for line in lines {
            let words: Vec<_> = line.split(' ').collect();
            let output = system.run(&words).await?;
            let command = words
                .iter()
                .take_while(|word| word.chars().all(char::is_alphabetic));
            let command: Vec<_> = command.take(2).copied().collect();
            if let Ok(json) = serde_json::from_str(&output.stdout) {
                self.add_fields(&format!("json of {}", command.join(" ")), "", &json);
            }
            if let Ok(json) = serde_json::from_str(output.stderr.trim()) {
                self.add_fields("json of an error", "", &json);
            }
        }
        Ok(())
    }

    /// Adds what the commands print as JSON, the metrics of every process, and the HTTP interface.
    async fn add_running(&mut self, system: &mut System) -> anyhow::Result<()> {
        let txn = triumvir_client::draw_txn().to_string();
        let commit = format!(
            "commit --id {txn} --at orders put:1=book get:1 --at nats --publish sold --data {txn}"
        );
        let lines = [
            &commit,
            &format!("outcome {txn}"),
            &format!("describe {txn}"),
            "list --ended",
            "kv get --at orders 1",
            "kv scan --at orders",
            "kv locks --at orders",
            "participant drain stock",
            "participant resume stock",
            "participant orphans postgres",
            "participant remove stock",
            "cluster status",
            "cluster audit",
            &format!("abort {txn}"),
            "abort no-id",
        ];
        self.add_outputs(system, &lines).await?;
        let replica = system.cluster.replicas().next().context("no replica")?;
        let address = replica.http_address();
        // A replica updates them every second.
        let updated = async |_: &mut Cluster| {
            let metrics = get(address, "/metrics").await.map_err(|e| e.to_string())?;
            let name = "triumvir_participant_session_up";
            metrics
                .body
                .contains(name)
                .then_some(())
                .ok_or(metrics.body)
        };
        let what = "the metrics of participants";
        system.cluster.wait_until(what, updated).await?;
        for slot in system.cluster.slots() {
            let metrics = get(slot.http_address(), "/metrics").await?.body;
            crate::operations::reference::check_reference_of_metrics(&metrics)?;
            self.add_metrics(&metrics);
        }
        let replica = system.cluster.replicas().next().context("no replica")?;
        let document = get(replica.http_address(), "/v1/openapi.json").await?.body;
        self.add_openapi(&serde_json::from_str(&document)?)?;
        // These come last, because the metrics of a saga appear only after a while.
        let lines = [
            "saga start order/1 --input 1",
            "saga signal order/1 approved --value true",
            "saga show order/1",
            "saga list",
            "saga cancel order/1",
            "outside list",
        ];
        self.add_outputs(system, &lines).await
    }
}

#[test]
fn a_missing_part_is_found() -> anyhow::Result<()> {
    let released = Interfaces::read("command a: --one --two\ncommand b: --one")?;
    let later = Interfaces::read("command a: --new --one\ncommand c: --one")?;
    let missing = released.missing_in(&later);
    ensure!(
        missing == ["command a: --two", "command b: --one"],
        "{missing:?}"
    );
    Ok(())
}

/// Proves: everything that a release offers to programs and scripts is still there.
#[tokio::test(flavor = "multi_thread")]
async fn interfaces_of_a_release_are_kept() -> anyhow::Result<()> {
    let servers = Servers::start().await?;
    let mut system = System::start_with(servers.join(setup().without_encryption())).await?;
    let mut found = Interfaces::default();
    found.add_running(&mut system).await?;
    found.add_command(&[]).await?;
    found.add_protobuf()?;
    found.add_python()?;
    for code in Code::all() {
        found.add("error codes", code.as_str());
    }
    let file = path("tests/released/interfaces.txt");
    if std::env::var_os(RECORD).is_some() {
        std::fs::write(&file, found.write())?;
    }
    let released = Interfaces::read(&std::fs::read_to_string(&file)?)?;
    let missing = released.missing_in(&found);
    ensure!(
        missing.is_empty(),
        "no longer there:\n{}",
        missing.join("\n")
    );
    Ok(())
}
