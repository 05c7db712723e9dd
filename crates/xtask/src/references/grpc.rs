//! The reference of the gRPC API, from the public files in proto/ and their comments.

use std::path::Path;

use protox::Compiler;
use protox::prost_reflect::{
    EnumDescriptor, FieldDescriptor, FileDescriptor, Kind, MessageDescriptor, ServiceDescriptor,
};

use super::markdown::{codes, table, text};
use crate::process::{project_files, root};

const INTRODUCTION: &str = "# gRPC API\n\n\
    This page lists the services and messages of the public files in `proto/`. [The guide](../use/grpc.md) shows how to call \
    them. Names are given without `triumvir.v1`, or in another package without `triumvir`.\n\n";

/// The path of a file's `package` statement, whose comment describes the file.
const PACKAGE: &[i32] = &[2];

pub(super) fn page() -> anyhow::Result<String> {
    let files = public_files()?;
    let rows = files.iter().map(|file| {
        let services: Vec<_> = file.services().map(|it| link(it.full_name())).collect();
        [link(file.name()), services.join(", ")]
    });
    let mut page = INTRODUCTION.to_owned() + &table(["file", "services"], rows);
    for file in &files {
        page += &format!("## {}\n\n{}", file.name(), comment(file, PACKAGE));
        page.extend(file.services().map(service));
        page.extend(file.messages().map(message));
        page.extend(file.enums().map(enumeration));
    }
    Ok(page)
}

/// A file is public if it has a `go_package`.
fn public_files() -> anyhow::Result<Vec<FileDescriptor>> {
    let all = project_files()?;
    let is_proto = |path: &&Path| path.extension().is_some_and(|end| end == "proto");
    let paths = all.iter().filter_map(|it| it.strip_prefix("proto").ok());
    let mut compiler = Compiler::new([root().join("proto")])?;
    compiler.include_source_info(true);
    let pool = compiler
        .open_files(paths.filter(is_proto))?
        .descriptor_pool();
    let is_public = |file: &FileDescriptor| file.options().has_field_by_name("go_package");
    let mut files: Vec<_> = pool.files().filter(is_public).collect();
    files.sort_by(|a, b| a.name().cmp(b.name()));
    Ok(files)
}

fn service(service: ServiceDescriptor) -> String {
    let file = service.parent_file();
    let side = |message: MessageDescriptor, is_stream| match is_stream {
        true => format!("stream of {}", link(message.full_name())),
        false => link(message.full_name()),
    };
    let rows = service.methods().map(|method| {
        [
            codes([method.name()]),
            side(method.input(), method.is_client_streaming()),
            side(method.output(), method.is_server_streaming()),
            cell(&file, method.path()),
        ]
    });
    heading(&file, service.full_name(), service.path())
        + &table(["method", "request", "response", "meaning"], rows)
}

fn message(own: MessageDescriptor) -> String {
    let file = own.parent_file();
    let rows = own.fields().map(|field| {
        [
            codes([field.name()]),
            field.number().to_string(),
            type_of(&field),
            cell(&file, field.path()),
        ]
    });
    let mut section = heading(&file, own.full_name(), own.path());
    section += &match own.fields().len() {
        0 => "This message has no fields.\n\n".to_owned(),
        _ => table(["field", "number", "type", "meaning"], rows),
    };
    for oneof in own.oneofs().filter(|oneof| !oneof.is_synthetic()) {
        let fields = codes(oneof.fields().map(|field| field.name().to_owned()));
        let (name, meaning) = (oneof.name(), cell(&file, oneof.path()));
        section += format!("`{name}` is at most one of {fields}. {meaning}").trim_end();
        section += "\n\n";
    }
    section.extend(own.child_messages().map(message));
    section.extend(own.child_enums().map(enumeration));
    section
}

fn enumeration(own: EnumDescriptor) -> String {
    let file = own.parent_file();
    let rows = own.values().map(|value| {
        let meaning = cell(&file, value.path());
        [codes([value.name()]), value.number().to_string(), meaning]
    });
    heading(&file, own.full_name(), own.path()) + &table(["value", "number", "meaning"], rows)
}

fn type_of(field: &FieldDescriptor) -> String {
    let name = match field.kind() {
        Kind::Message(message) => link(message.full_name()),
        Kind::Enum(enumeration) => link(enumeration.full_name()),
        scalar => format!("{scalar:?}"),
    };
    if field.is_list() || field.is_map() {
        format!("repeated {name}")
    } else if field.field_descriptor_proto().proto3_optional() {
        format!("optional {name}")
    } else {
        name
    }
}

fn heading(file: &FileDescriptor, name: &str, path: &[i32]) -> String {
    format!("### {}\n\n{}", short(name), comment(file, path))
}

/// Both packages have a `CommitRequest`, so only one can lose its whole name.
fn short(name: &str) -> &str {
    name.trim_start_matches("triumvir.")
        .trim_start_matches("v1.")
}

fn link(name: &str) -> String {
    let anchor = short(name).to_lowercase().replace(['.', '/'], "");
    format!("[{}](#{anchor})", short(name))
}

/// The paragraphs above the declaration at `path`, each with an empty line.
fn comment(file: &FileDescriptor, path: &[i32]) -> String {
    let source = &file.file_descriptor_proto().source_code_info;
    let mut locations = source.iter().flat_map(|source| &source.location);
    let location = locations.find(|location| location.path == path);
    let comment = location.map_or("", |location| location.leading_comments());
    let paragraph = |lines: &str| text(&lines.trim().replace("\n ", " ")) + "\n\n";
    comment.split_terminator("\n\n").map(paragraph).collect()
}

/// The same on one line.
fn cell(file: &FileDescriptor, path: &[i32]) -> String {
    comment(file, path).replace("\n\n", " ")
}
