//! Writes the types in rustdoc's JSON much as Rust does, so that a recorded listing does not depend on that format.
//! A path loses its modules, which depend on the place of the source.

use serde_json::Value;

/// A type, a bound, or a generic argument.
pub(super) fn text(value: &Value) -> String {
    let Some((kind, it)) = value.as_object().and_then(|it| it.iter().next()) else {
        return value.as_str().unwrap_or("()").to_owned();
    };
    let mutable = if it["is_mutable"] == true { "mut " } else { "" };
    match kind.as_str() {
        "primitive" | "generic" | "lifetime" | "outlives" | "param" | "type" => text(it),
        "resolved_path" => path(it),
        "tuple" => format!("({})", each(it, text).join(", ")),
        "slice" => format!("[{}]", text(it)),
        "array" => format!("[{}; {}]", text(&it["type"]), text(&it["len"])),
        "const" => text(&it["expr"]),
        "borrowed_ref" => {
            let lifetime = it["lifetime"].as_str().map(|name| format!("{name} "));
            format!(
                "&{}{mutable}{}",
                lifetime.unwrap_or_default(),
                text(&it["type"])
            )
        }
        "impl_trait" => format!("impl {}", each(it, text).join(" + ")),
        "dyn_trait" => {
            let mut bounds = each(&it["traits"], |one| path(&one["trait"]));
            bounds.extend(it["lifetime"].as_str().map(str::to_owned));
            format!("dyn {}", bounds.join(" + "))
        }
        "trait_bound" if it["modifier"] == "maybe" => format!("?{}", path(&it["trait"])),
        "trait_bound" => path(&it["trait"]),
        "use" => format!("use<{}>", each(it, text).join(", ")),
        "qualified_path" => {
            let (of, name) = (text(&it["self_type"]), text(&it["name"]));
            format!("{of}::{name}{}", arguments(&it["args"]))
        }
        "function_pointer" => function(it),
        "equality" => format!(" = {}", text(it)),
        "constraint" => format!(": {}", each(it, text).join(" + ")),
        _ => value.to_string(),
    }
}

pub(super) fn function(it: &Value) -> String {
    let inputs = each(&it["sig"]["inputs"], |input| text(&input[1])).join(", ");
    let asynchronous = if it["header"]["is_async"] == true {
        "async "
    } else {
        ""
    };
    format!(
        "{asynchronous}fn({inputs}) -> {}",
        text(&it["sig"]["output"])
    )
}

/// The name of a type or a trait, with its arguments.
pub(super) fn path(it: &Value) -> String {
    let name = it["path"]
        .as_str()
        .and_then(|path| path.rsplit("::").next());
    format!("{}{}", name.unwrap_or_default(), arguments(&it["args"]))
}

fn arguments(it: &Value) -> String {
    if let Some(call) = it.get("parenthesized") {
        let inputs = each(&call["inputs"], text).join(", ");
        return format!("({inputs}) -> {}", text(&call["output"]));
    }
    let it = &it["angle_bracketed"];
    let mut all = each(&it["args"], text);
    all.extend(each(&it["constraints"], |one| {
        text(&one["name"]) + &text(&one["binding"])
    }));
    match all.is_empty() {
        true => String::new(),
        false => format!("<{}>", all.join(", ")),
    }
}

fn each(list: &Value, write: impl Fn(&Value) -> String) -> Vec<String> {
    list.as_array().into_iter().flatten().map(write).collect()
}
