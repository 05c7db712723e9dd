//! The bill of materials, in the format CycloneDX: what is compiled into the program, and what the packages need to run.

use std::collections::BTreeSet;
use std::process::Command;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};

use super::contents::purl;
use super::{Job, VERSION, files, maven, wheel};
use crate::process::{self, TRIUMVIR};

const LICENSE: &str = "Apache-2.0";
const PLUGIN: &str = "org.cyclonedx:cyclonedx-maven-plugin:2.9.1:makeAggregateBom";

/// Checks a file against the schema, with CycloneDX's own library.
const VALIDATE: &str = "import sys
from cyclonedx.schema import SchemaVersion
from cyclonedx.validation.json import JsonStrictValidator
error = JsonStrictValidator(SchemaVersion.V1_6).validate_str(open(sys.argv[1], encoding='utf-8').read())
sys.exit(error and str(error)[:2000])";

#[derive(Default)]
struct Bill {
    components: Vec<Value>,
    dependencies: Vec<Value>,
}

impl Bill {
    fn add(&mut self, id: &str, name: &str, version: &str, license: &str, uses: Value) {
        self.components.push(json!({
            "type": "library", "bom-ref": id, "purl": id, "name": name, "version": version,
            "licenses": [{"expression": license}],
        }));
        self.dependencies
            .push(json!({"ref": id, "dependsOn": uses}));
    }
}

/// The bill says that the packages for Python, Node.js and Go need no others. This checks it.
pub(super) fn prepare() -> anyhow::Result<()> {
    let python: toml::Table = files::read("clients/python/pyproject.toml")?.parse()?;
    let node: Value = serde_json::from_str(&files::read("clients/node/package.json")?)?;
    let go = files::read("clients/go/go.mod")?;
    let kinds = ["dependencies", "optionalDependencies", "peerDependencies"];
    let needs = [
        ("Python", python["project"].get("dependencies").is_some()),
        ("Node.js", kinds.iter().any(|kind| node.get(kind).is_some())),
        ("Go", go.lines().any(|line| line.starts_with("require"))),
    ];
    for (language, has_some) in needs {
        ensure!(
            !has_some,
            "the package for {language} has dependencies, which {} must list",
            file!()
        );
    }
    wheel::python()?;
    maven::prepare()
}

pub(super) fn run(job: &Job<'_>) -> anyhow::Result<()> {
    let mut bill = Bill::default();
    for (id, one) in &job.contents.0 {
        bill.add(id, &one.name, &one.version, &one.license, json!(one.uses));
    }
    let program = purl("cargo", TRIUMVIR.0, VERSION);
    let mut shipped = vec![program.clone()];
    for (kind, name, version, uses) in [
        ("pypi", "triumvir", VERSION, json!([program])),
        ("npm", "triumvir", VERSION, json!([])),
        (
            "golang",
            "triumvir.dev/triumvir",
            &format!("v{VERSION}"),
            json!([]),
        ),
    ] {
        let id = purl(kind, name, version);
        bill.add(&id, name, version, LICENSE, uses);
        shipped.push(id);
    }
    shipped.extend(add_jars(job, &mut bill)?);
    bill.dependencies
        .push(json!({"ref": "release", "dependsOn": shipped}));

    let ids: BTreeSet<_> = bill
        .components
        .iter()
        .filter_map(|one| one["bom-ref"].as_str())
        .collect();
    let mut used = bill
        .dependencies
        .iter()
        .filter_map(|one| one["dependsOn"].as_array())
        .flatten();
    let unknown = used.find(|id| !id.as_str().is_some_and(|id| ids.contains(id)));
    ensure!(unknown.is_none(), "the bill does not describe {unknown:?}");
    let release = json!({
        "type": "application", "bom-ref": "release", "name": "triumvir", "version": VERSION,
        "licenses": [{"expression": LICENSE}],
    });
    let time = process::git(&["log", "-1", "--format=%cI"])?;
    let document = json!({
        "bomFormat": "CycloneDX", "specVersion": "1.6", "version": 1,
        "metadata": {"timestamp": time.trim(), "component": release},
        "components": bill.components, "dependencies": bill.dependencies,
    });
    files::write(job.packed, serde_json::to_string_pretty(&document)? + "\n")?;
    let mut validate = Command::new(wheel::python()?.join("python"));
    process::output(validate.args(["-c", VALIDATE]).arg(job.packed))
        .context("the bill is not valid")?;
    Ok(())
}

/// Adds the jars and what they need at run time, as CycloneDX's plugin for Maven lists it. Returns the ids of the jars.
fn add_jars(job: &Job<'_>, bill: &mut Bill) -> anyhow::Result<Vec<String>> {
    let mut plugin = maven::in_copy(job.scratch)?;
    plugin.args([
        "-DschemaVersion=1.6",
        "-DoutputFormat=json",
        "-DincludeProvidedScope=false",
    ]);
    plugin.arg(format!("-DoutputDirectory={}", job.scratch.display()));
    process::run(plugin.args(["-DoutputReactorProjects=false", PLUGIN]))?;
    let mut listed: Value = serde_json::from_str(&files::read(job.scratch.join("bom.json"))?)?;
    let parent = listed["metadata"]["component"]["bom-ref"].take();
    let mut jars = Vec::new();
    for mut component in serde_json::from_value::<Vec<Value>>(listed["components"].take())? {
        if component["group"] == "dev.triumvir" {
            jars.extend(component["bom-ref"].as_str().map(str::to_owned));
        }
        // These name the repositories from which it was, or can be, downloaded.
        component
            .as_object_mut()
            .context("a component is an object")?
            .remove("externalReferences");
        bill.components.push(component);
    }
    ensure!(!jars.is_empty(), "Maven has listed none of the jars");
    let dependencies = serde_json::from_value::<Vec<Value>>(listed["dependencies"].take())?;
    bill.dependencies
        .extend(dependencies.into_iter().filter(|one| one["ref"] != parent));
    Ok(jars)
}
