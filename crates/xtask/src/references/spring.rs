//! The reference of Spring's properties, from the records that bind them. Spring's own metadata lacks the properties below
//! a map, such as those of a data source.

use anyhow::Context as _;

use super::markdown::{codes, sentence, table};
use super::read;

const SOURCE: &str = "clients/java/triumvir-spring-boot-starter/src/main/java/dev/triumvir/spring/TriumvirProperties.java";

const INTRODUCTION: &str = "# Spring Boot properties

This page has every property of [the starter for Spring Boot](../use/java.md), with its default. `NAME` stands for a name that you choose.
A duration has a unit, as in `500ms` or `10s`.

";

pub(super) fn page() -> anyhow::Result<String> {
    let rows = properties(&read(SOURCE)?, "TriumvirProperties", "triumvir");
    let rows = rows.with_context(|| format!("each component in {SOURCE} needs its @param"))?;
    Ok(INTRODUCTION.to_owned() + &table(["property", "type", "default", "meaning"], rows))
}

/// The rows for the components of `record`, and of the records in them.
fn properties(source: &str, record: &str, prefix: &str) -> Option<Vec<[String; 4]>> {
    let (before, after) = source.split_once(&format!("public record {record}("))?;
    let comment = before.rsplit_once("/**")?.1.split_once("*/")?.0;
    let components = after.split_once(") {")?.0.replace("Map<String, ", "Map<");
    let mut rows = Vec::new();
    for component in components.split(',') {
        let mut words = component.split_whitespace().rev();
        let (name, kind) = (words.next()?, words.next()?);
        let mut path = format!("{prefix}.{}", kebab_case(name));
        let values = kind
            .strip_prefix("Map<")
            .and_then(|kind| kind.strip_suffix('>'));
        path.extend(values.map(|_| ".NAME"));
        let kind = values.unwrap_or(kind);
        if source.contains(&format!("public record {kind}(")) {
            rows.extend(properties(source, kind, &path)?);
            continue;
        }
        let meaning = comment
            .split_once(&format!("@param {name} "))?
            .1
            .split("@param")
            .next()?;
        let meaning: Vec<_> = meaning
            .split_whitespace()
            .filter(|word| *word != "*")
            .collect();
        let default = codes(component.split('"').nth(1));
        rows.push([
            codes([path]),
            codes([kind]),
            default,
            sentence(&meaning.join(" ")),
        ]);
    }
    Some(rows)
}

fn kebab_case(name: &str) -> String {
    let letters = name.chars().flat_map(|letter| {
        let hyphen = letter.is_ascii_uppercase().then_some('-');
        hyphen.into_iter().chain([letter.to_ascii_lowercase()])
    });
    letters.collect()
}
