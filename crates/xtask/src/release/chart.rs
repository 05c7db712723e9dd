//! The Helm chart. Its trial renders the packed chart, and gives the program the configuration of each pod.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, ensure};
use serde_json::Value;

use super::{Job, VERSION, files, wheel};
use crate::{process, tools};

const CHART: &str = "deploy/helm/triumvir";

/// Three replicas with a database and a broker, the job that checks their settings, and a participant apart.
const VALUES: &str = "image: {repository: triumvir}
databases: {orders: {urlSecret: {name: databases, key: orders}}}
participants: {stock: {kind: kv}, events: {kind: nats, url: 'nats://nats', journal: orders}}
";
const PROCESSES: usize = 5;

/// The annotation of a pod that becomes its configuration file.
const CONFIG: &str = "triumvir/config";

const YAML_TO_JSON: &str = "import json, sys, yaml
json.dump(list(yaml.safe_load_all(open(sys.argv[1], encoding='utf-8'))), sys.stdout)";

pub(super) fn prepare() -> anyhow::Result<()> {
    wheel::python()?;
    let scratch = tempfile::tempdir()?;
    let chart = scratch.path().join("triumvir");
    files::copy_sources(CHART, &chart)?;
    render(&chart, scratch.path()).map(drop)
}

pub(super) fn run(job: &Job<'_>) -> anyhow::Result<()> {
    let chart = job.scratch.join("triumvir");
    files::copy_sources(CHART, &chart)?;
    files::copy("LICENSE", &chart.join("LICENSE"))?;
    let mut package = Command::new(tools::helm()?);
    package.arg("package").arg(&chart).arg("--destination");
    process::run(package.arg(job.packed.parent().context("a file has a directory")?))?;
    files::remove(&chart)?;

    let mut accepted = 0;
    let objects = render(job.packed, job.scratch)?;
    for object in &objects {
        let pod = &object["spec"]["template"];
        if let Some(config) = config_of(pod, &objects) {
            configure(job, &pod["spec"]["containers"][0], config)
                .with_context(|| object["metadata"]["name"].to_string())?;
            accepted += 1;
        }
    }
    ensure!(
        accepted == PROCESSES,
        "{accepted} pods have a configuration file, not {PROCESSES}"
    );
    Ok(())
}

/// The configuration file of a pod, from the map that it mounts or from its annotation.
fn config_of<'a>(pod: &'a Value, objects: &'a [Value]) -> Option<&'a str> {
    let Some(name) = pod["spec"]["volumes"][0]["configMap"]["name"].as_str() else {
        return pod["metadata"]["annotations"][CONFIG].as_str();
    };
    let map = objects.iter().find(|one| one["metadata"]["name"] == name)?;
    map["data"]["server.toml"].as_str()
}

/// Lints a chart, and returns its objects.
fn render(chart: &Path, scratch: &Path) -> anyhow::Result<Vec<Value>> {
    let (values, rendered) = (scratch.join("values.yaml"), scratch.join("rendered.yaml"));
    files::write(&values, VALUES)?;
    let helm = |words: &[&str]| {
        let mut helm = Command::new(tools::helm()?);
        process::output(helm.args(words).arg(chart).arg("--values").arg(&values))
    };
    eprint!("{}", helm(&["lint", "--strict"])?);
    files::write(&rendered, helm(&["template", "shop"])?)?;
    let mut convert = Command::new(wheel::python()?.join("python"));
    let objects = process::output(convert.args(["-c", YAML_TO_JSON]).arg(rendered))?;
    Ok(serde_json::from_str(&objects)?)
}

/// Lets the program read the arguments, variables and configuration file of a container, and exit.
fn configure(job: &Job<'_>, container: &Value, config: &str) -> anyhow::Result<()> {
    let image = &container["image"];
    ensure!(
        *image == format!("triumvir:{VERSION}"),
        "it has the image {image}"
    );
    let file = job.scratch.join("config.toml");
    files::write(&file, config)?;
    let mut arguments: Vec<String> = serde_json::from_value(container["args"].clone())?;
    let flag = arguments.iter().position(|argument| argument == "--config");
    let path = flag.and_then(|flag| arguments.get_mut(flag + 1));
    *path.context("it has no --config")? = file.display().to_string();
    // The job that checks the settings has this flag already.
    arguments.retain(|argument| argument != "--dump-config");
    let mut program = Command::new(job.program);
    program.env_clear().args(arguments).arg("--dump-config");
    for variable in container["env"].as_array().into_iter().flatten() {
        if let (Some(name), Some(value)) = (variable["name"].as_str(), variable["value"].as_str()) {
            program.env(name, value.replace("$(POD_IP)", "127.0.0.1"));
        }
    }
    process::output(&mut program).map(drop)
}
