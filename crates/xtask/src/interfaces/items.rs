//! Lists the public items of crates: those that a path reaches without passing a `#[doc(hidden)]`.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};

use super::types;

/// The path of each item, and its shape: what must stay the same for its users. An empty shape promises nothing.
pub(super) type Items = BTreeMap<String, String>;

/// rustdoc's JSON of each crate, by its name.
pub(super) struct Crates(BTreeMap<String, Value>);

impl Crates {
    pub(super) fn read(directory: &Path) -> anyhow::Result<Self> {
        let mut crates = BTreeMap::new();
        for file in fs::read_dir(directory)? {
            let file = file?.path();
            let name = file.file_stem().context("a file has a name")?;
            let krate: Value = serde_json::from_slice(&fs::read(&file)?)?;
            let root = item(&krate, &krate["root"]);
            ensure!(
                root["inner"]["module"]["items"].is_array(),
                "{} has an unknown format",
                file.display()
            );
            crates.insert(name.to_string_lossy().into_owned(), krate);
        }
        Ok(Self(crates))
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// Empty if there is no such crate. `follows` says whether to list the members of what it re-exports from the others.
    pub(super) fn items(&self, name: &str, follows: bool) -> Items {
        let mut walk = Walk {
            crates: self,
            follows,
            items: Items::new(),
        };
        if let Some(krate) = self.0.get(name) {
            walk.members(krate, item(krate, &krate["root"]), name);
        }
        walk.items
    }

    /// The crate and the definition of an item that `user` has from another one.
    fn definition(&self, user: &Value, id: &Value) -> Option<(&Value, &Value)> {
        let wanted = &user["paths"][id.to_string()];
        let krate = self.0.get(wanted["path"][0].as_str()?)?;
        let is_it =
            |known: &Value| known["path"] == wanted["path"] && known["kind"] == wanted["kind"];
        let (id, _) = krate["paths"]
            .as_object()?
            .iter()
            .find(|(_, known)| is_it(known))?;
        Some((krate, &krate["index"][id]))
    }
}

struct Walk<'a> {
    crates: &'a Crates,
    follows: bool,
    items: Items,
}

impl Walk<'_> {
    fn add(&mut self, krate: &Value, it: &Value, path: &str) {
        // What is generated from proto/ is in tests/released/interfaces.txt.
        let file = it["span"]["filename"].as_str().unwrap_or_default();
        if !(file.contains("/build/") && file.contains("/out/")) {
            self.items.insert(path.to_owned(), shape(krate, it));
        }
        self.members(krate, it, path);
    }

    fn members(&mut self, krate: &Value, of: &Value, path: &str) {
        let (kind, inner) = kind(of);
        let parts = match kind {
            "module" | "trait" | "impl" => &inner["items"],
            "enum" => &inner["variants"],
            _ => fields(inner),
        };
        // The members of these are as public as they are.
        let inherits = matches!(kind, "trait" | "enum" | "variant");
        for member in listed(krate, parts).filter(|member| !is_hidden(member)) {
            if !(inherits || member["visibility"] == "public") {
                continue;
            }
            match member["name"].as_str() {
                Some(name) => self.add(krate, member, &format!("{path}::{name}")),
                None => self.reexport(krate, &member["inner"]["use"], path),
            }
        }
        for block in listed(krate, &inner["impls"]).filter(|block| !is_hidden(block)) {
            let inner = &block["inner"]["impl"];
            if inner["trait"].is_null() {
                self.members(krate, block, path);
            } else if inner["blanket_impl"].is_null()
                && inner["is_negative"] == false
                && has_path(krate, &inner["for"])
            {
                self.implementation(&inner["trait"], inner["is_synthetic"] == true, path);
            }
        }
    }

    fn implementation(&mut self, of: &Value, is_automatic: bool, path: &str) {
        let name = types::path(of);
        if !is_automatic || ["Send", "Sync", "Unpin"].contains(&&*name) {
            let path = format!("{path} impl {name}");
            self.items.insert(path, String::new());
        }
    }

    fn reexport(&mut self, krate: &Value, used: &Value, module: &str) {
        let found = match item(krate, &used["id"]) {
            Value::Null if self.follows => self.crates.definition(krate, &used["id"]),
            Value::Null => None,
            local => Some((krate, local)),
        };
        let name = used["name"].as_str().unwrap_or_default();
        let path = format!("{module}::{name}");
        match found {
            Some((_, it)) if is_hidden(it) => {}
            Some((krate, it)) if used["is_glob"] == true => self.members(krate, it, module),
            Some((krate, it)) => {
                self.items.insert(path.clone(), String::new());
                self.add(krate, it, &path);
            }
            None => drop(self.items.insert(path, String::new())),
        }
    }
}

fn item<'a>(krate: &'a Value, id: &Value) -> &'a Value {
    &krate["index"][id.to_string()]
}

fn listed<'a>(krate: &'a Value, ids: &'a Value) -> impl Iterator<Item = &'a Value> {
    let ids = ids.as_array().into_iter().flatten();
    ids.map(|id| item(krate, id))
}

fn kind(item: &Value) -> (&str, &Value) {
    let inner = item["inner"].as_object().and_then(|it| it.iter().next());
    inner.map_or(("", &Value::Null), |(kind, inner)| (kind, inner))
}

/// Those of a struct or a variant.
fn fields(inner: &Value) -> &Value {
    let kind = &inner["kind"];
    let forms = [
        &kind["plain"]["fields"],
        &kind["struct"]["fields"],
        &kind["tuple"],
    ];
    forms
        .into_iter()
        .find(|it| it.is_array())
        .unwrap_or(&Value::Null)
}

fn has(item: &Value, attribute: &Value) -> bool {
    let attributes = item["attrs"].as_array();
    attributes.is_some_and(|all| all.contains(attribute))
}

/// A type that is defined in a function has none, so nobody else can use its implementations.
fn has_path(krate: &Value, of: &Value) -> bool {
    let id = &of["resolved_path"]["id"];
    id.is_null() || !krate["paths"][id.to_string()].is_null()
}

fn is_hidden(item: &Value) -> bool {
    has(item, &json!({"other": "#[doc(hidden)]"}))
}

/// The types of a function, field or constant. Or the members that a user must name, to match, build or implement it.
fn shape(krate: &Value, it: &Value) -> String {
    let (kind, inner) = kind(it);
    let names = |members: Vec<&Value>| {
        let mut names: Vec<_> = members.iter().map(|it| types::text(&it["name"])).collect();
        names.sort();
        format!("{kind} [{}]", names.join(" "))
    };
    let fields: Vec<_> = listed(krate, fields(inner)).collect();
    match kind {
        "function" => types::function(inner),
        "struct_field" => types::text(inner),
        "constant" | "static" | "assoc_const" | "type_alias" => types::text(&inner["type"]),
        _ if has(it, &json!("non_exhaustive")) => String::new(),
        "enum" => names(listed(krate, &inner["variants"]).collect()),
        "variant" => names(fields),
        "struct" if fields.iter().all(|it| it["visibility"] == "public") => names(fields),
        "trait" => {
            let members = listed(krate, &inner["items"]);
            names(members.filter(|member| is_required(member)).collect())
        }
        _ => String::new(),
    }
}

fn is_required(member: &Value) -> bool {
    match kind(member) {
        ("function", inner) => inner["has_body"] == false,
        ("assoc_const", inner) => inner["value"].is_null(),
        (_, inner) => inner["type"].is_null(),
    }
}

/// What `today` has broken of `earlier`, a line each.
pub(super) fn breaks(earlier: &Items, today: &Items) -> Vec<String> {
    let check = |(path, shape): (&String, &String)| match today.get(path) {
        None => Some(format!("{path} is no longer public")),
        Some(now) if !shape.is_empty() && now != shape => {
            Some(format!("{path} was `{shape}`, and is `{now}`"))
        }
        Some(_) => None,
    };
    earlier.iter().filter_map(check).collect()
}
