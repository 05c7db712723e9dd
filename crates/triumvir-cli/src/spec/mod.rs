//! The text forms of a transaction: on the command line of `triumvir commit` and in its JSON file.
//! Also formats keys and values for output.

mod arguments;
mod file;
mod literal;
mod message;
mod operation;
mod syntax;

pub(crate) use arguments::Parts;
pub(crate) use file::{Document, WaitArg};
pub(crate) use literal::{Literal, key_json, key_text, unescape};
pub(crate) use operation::{Operation, Part, Work};
pub(crate) use syntax::{HELP, parse_operation};
