//! The reference of the HTTP API, from its description in `openapi.json`.

use serde_json::Value;

use super::markdown::{block, codes, sentence, table};
use super::read;

const DESCRIPTION: &str = "crates/triumvir-replica/src/api/http/openapi.json";

const INTRODUCTION: &str = "# HTTP API

This page has every route of a replica's HTTP port, and the JSON that it takes and returns. Each replica serves the same as an OpenAPI
document at `/v1/openapi.json`. To write a client, begin with [transactions over HTTP](../use/http.md).

";

const METHODS: [&str; 4] = ["get", "put", "post", "delete"];

/// The keywords of a schema that limit its values, and how to say them.
const LIMITS: [(&str, &str); 9] = [
    ("default", "default"),
    ("format", "format"),
    ("pattern", "pattern"),
    ("minimum", "minimum"),
    ("maximum", "maximum"),
    ("minLength", "minimum length"),
    ("maxLength", "maximum length"),
    ("minItems", "minimum number of items"),
    ("maxItems", "maximum number of items"),
];

pub(super) fn page() -> anyhow::Result<String> {
    let document: Value = serde_json::from_str(&read(DESCRIPTION)?)?;
    let mut page = INTRODUCTION.to_owned() + &paragraph(&document["info"]["description"]);
    page += "## Routes\n\n";
    for (path, route) in entries(&document["paths"]) {
        for method in METHODS.iter().filter(|method| route[method].is_object()) {
            page += &format!("### {} {path}\n\n", method.to_uppercase());
            page += &call(&route[method], &route["parameters"]);
        }
    }
    page += "## Types\n\nIn the name of a field, `[]` stands for each item of an array.\n\n";
    for (name, schema) in entries(&document["components"]["schemas"]) {
        let about = paragraph(&schema["description"]);
        page += &format!("### {name}\n\n{about}Its type is {}.\n\n", kind(schema));
        page += &fields(schema);
    }
    Ok(page)
}

fn call(call: &Value, shared_parameters: &Value) -> String {
    let mut text = paragraph(&call["summary"]) + &paragraph(&call["description"]);
    let parameter = |one: &Value| {
        let name = codes([word(&one["name"])]);
        let meaning = words(&one["description"]) + &words(&one["schema"]["description"]);
        [name, word(&one["in"]), kind(&one["schema"]), meaning]
    };
    let parameters = items(shared_parameters).chain(items(&call["parameters"]));
    text += &table(
        ["parameter", "in", "type", "meaning"],
        parameters.map(parameter),
    );
    for (_, body) in entries(&call["requestBody"]["content"]) {
        text += &format!(
            "The type of the request's body is {}.\n\n",
            kind(&body["schema"])
        );
        text += &fields(&body["schema"]);
        for (_, example) in entries(&body["examples"]) {
            text +=
                &(paragraph(&example["summary"]) + &block("json", &example["value"].to_string()));
        }
    }
    let (mut rows, mut details) = (Vec::new(), String::new());
    for (status, response) in entries(&call["responses"]) {
        let body = entries(&response["content"])
            .next()
            .map(|(_, body)| &body["schema"]);
        let own = body.map(fields).filter(|own| !own.is_empty());
        details.extend(own.map(|own| format!("The response {status} has these fields.\n\n{own}")));
        let status = status.replace("default", "others");
        rows.push([
            status,
            body.map(kind).unwrap_or_default(),
            words(&response["description"]),
        ]);
    }
    text + &table(["status", "body", "meaning"], rows) + &details
}

/// A table of all fields, also nested ones. Those of named types are in their own sections.
fn fields(schema: &Value) -> String {
    let mut rows = Vec::new();
    add_fields(schema, "", &mut rows);
    table(["field", "type", "meaning"], rows)
}

fn add_fields(schema: &Value, path: &str, rows: &mut Vec<[String; 3]>) {
    for (name, field) in entries(&schema["properties"]) {
        let path = format!("{path}.{name}");
        let mut label = codes([path.trim_start_matches('.')]);
        if items(&schema["required"]).any(|required| required == name) {
            label += " (required)";
        }
        rows.push([label, kind(field), words(&field["description"])]);
        add_fields(field, &path, rows);
    }
    if let Some(item) = schema.get("items") {
        add_fields(item, &format!("{path}[]"), rows);
    }
    for choice in choices(schema) {
        add_fields(choice, path, rows);
    }
}

/// The type of a value, with its limits.
fn kind(schema: &Value) -> String {
    let of_type = |name: &Value| match (name.as_str(), &schema["additionalProperties"]) {
        (Some("array"), _) => format!("array of {}", kind(&schema["items"])),
        (Some("object"), values @ Value::Object(_)) => format!("map of {}", kind(values)),
        _ => word(name),
    };
    let values: Vec<_> = items(&schema["enum"]).chain(schema.get("const")).collect();
    let mut kinds: Vec<_> = match (schema["$ref"].as_str(), &schema["type"]) {
        (Some(target), _) => {
            let name = target.rsplit('/').next().unwrap_or(target);
            vec![format!("[{name}](#{})", name.to_lowercase())]
        }
        _ if !values.is_empty() => values.iter().map(|value| format!("`{value}`")).collect(),
        (_, Value::Array(names)) => names.iter().map(of_type).collect(),
        (_, Value::Null) => choices(schema).map(kind).collect(),
        (_, name) => vec![of_type(name)],
    };
    if kinds.is_empty() {
        kinds.push("any JSON".to_owned());
    }
    let limit = |(key, name): &(&str, &str)| Some(format!("{name} `{}`", word(schema.get(key)?)));
    let limits: Vec<_> = LIMITS.iter().filter_map(limit).collect();
    match limits.is_empty() {
        true => kinds.join(" or "),
        false => format!("{} ({})", kinds.join(" or "), limits.join(", ")),
    }
}

fn choices(schema: &Value) -> impl Iterator<Item = &Value> {
    items(&schema["anyOf"]).chain(items(&schema["oneOf"]))
}

fn entries(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn word(value: &Value) -> String {
    value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned)
}

fn words(value: &Value) -> String {
    sentence(value.as_str().unwrap_or_default())
}

fn paragraph(value: &Value) -> String {
    match words(value) {
        text if text.is_empty() => text,
        text => text + "\n\n",
    }
}
