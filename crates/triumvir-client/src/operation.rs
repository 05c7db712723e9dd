//! The part of a transaction at one participant: key-value operations, SQL statements, prepared
//! transactions of the application, messages, or a payload for a resource of your own.

use bytes::Bytes;
use prost::Message as _;
use triumvir_wire::{Code, Failure, document, limits, v1};

use crate::{Publish, Value};

/// One key-value operation. Operations at one participant run in order and see each other's
/// effects. Each has one result.
#[derive(Clone, PartialEq, Debug)]
pub struct Operation(v1::KvOperation);

/// An addition. Its bounds are optional.
#[derive(Clone, PartialEq, Debug)]
#[must_use]
pub struct Add {
    key: Bytes,
    sum: v1::KvAdd,
}

/// What a transaction does at one participant. Several calls of
/// [`Transaction::at`](crate::Transaction::at) for one participant are joined into one part, if possible.
#[derive(Clone, PartialEq, Debug)]
pub enum Part {
    /// Key-value operations, in order.
    Operations(Vec<Operation>),
    /// Work that the application has prepared in the participant's database. If it has prepared
    /// several pieces, the list has their names. For a single piece without a name, the list is
    /// empty.
    Prepared(Vec<String>),
    /// SQL statements that the participant's database runs, in order.
    Sql(Vec<Sql>),
    /// Messages that the participant, a message broker, publishes in this order.
    Publish(Vec<Publish>),
    /// A JSON document for the participant.
    Document(String),
    /// Bytes for a resource of your own. The maximum is 2 MiB.
    Payload(Bytes),
}

/// Sets a key.
pub fn put(key: impl AsRef<[u8]>, value: impl Into<Value>) -> Operation {
    Operation::new(key, v1::kv_operation::Kind::Put(value.into().into_wire()))
}

/// Removes a key, if it exists.
pub fn delete(key: impl AsRef<[u8]>) -> Operation {
    Operation::new(key, v1::kv_operation::Kind::Delete(v1::KvDelete {}))
}

/// Reads a key, and locks it until the transaction ends.
pub fn get(key: impl AsRef<[u8]>) -> Operation {
    Operation::new(key, v1::kv_operation::Kind::Get(v1::KvGet {}))
}

/// Adds to the number under a key. The result is the sum. An absent key counts as 0.
pub fn add(key: impl AsRef<[u8]>, delta: i64) -> Add {
    let sum = v1::KvAdd {
        delta,
        min: None,
        max: None,
    };
    Add {
        key: Bytes::copy_from_slice(key.as_ref()),
        sum,
    }
}

/// The participant votes NO unless the key has this value.
pub fn expect(key: impl AsRef<[u8]>, value: impl Into<Value>) -> Operation {
    let value = Some(value.into().into_wire());
    Operation::new(key, v1::kv_operation::Kind::Expect(v1::KvExpect { value }))
}

/// The participant votes NO unless the key is absent.
pub fn expect_absent(key: impl AsRef<[u8]>) -> Operation {
    Operation::new(
        key,
        v1::kv_operation::Kind::Expect(v1::KvExpect { value: None }),
    )
}

/// Commits the transaction that the application has prepared at the participant with
/// [`prepare_statement`](crate::prepare_statement).
pub fn prepared() -> Part {
    Part::Prepared(Vec::new())
}

/// Like [`prepared`], for several pieces with their own names. The participant undoes pieces that
/// are not listed.
pub fn prepared_pieces<S: Into<String>>(pieces: impl IntoIterator<Item = S>) -> Part {
    Part::Prepared(pieces.into_iter().map(Into::into).collect())
}

/// Runs an SQL statement in the participant's database. The adapter must allow that
/// (`--allow-sql`).
pub fn sql(text: impl Into<String>) -> Sql {
    Sql {
        text: text.into(),
        params: Vec::new(),
        expect_rows: None,
    }
}

/// An SQL statement with its parameters.
#[derive(Clone, PartialEq, Debug)]
#[must_use]
pub struct Sql {
    text: String,
    params: Vec<Param>,
    expect_rows: Option<u64>,
}

/// A parameter of an SQL statement. The database converts it to the type that the statement needs.
#[derive(Clone, PartialEq, Debug)]
pub enum Param {
    /// NULL.
    Null,
    /// Text. Also for dates, UUIDs and other types that are written as text.
    Text(String),
    /// An integer.
    Integer(i64),
    /// A number with a fraction. It has 15 exact digits: `0.01` arrives as exactly 0.01. For longer decimals use text;
    /// in expressions, MariaDB rounds text without `cast(? as decimal(…))`.
    Float(f64),
    /// True or false.
    Bool(bool),
}

impl Sql {
    /// Adds the next parameter: `$1`, `$2` and so on in PostgreSQL, the next `?` in MariaDB.
    pub fn param(mut self, param: impl Into<Param>) -> Self {
        self.params.push(param.into());
        self
    }

    /// The participant votes NO unless the statement changes or returns this number of rows.
    pub fn expect_rows(mut self, rows: u64) -> Self {
        self.expect_rows = Some(rows);
        self
    }

    fn json(&self) -> serde_json::Value {
        let params = self.params.iter().map(|param| match param {
            Param::Null => serde_json::Value::Null,
            Param::Text(text) => text.as_str().into(),
            Param::Integer(number) => (*number).into(),
            Param::Float(number) => (*number).into(),
            Param::Bool(truth) => (*truth).into(),
        });
        let mut statement = serde_json::json!({ "text": self.text });
        if !self.params.is_empty() {
            statement["params"] = params.collect();
        }
        if let Some(rows) = self.expect_rows {
            statement["expect_rows"] = rows.into();
        }
        statement
    }
}

impl From<&str> for Param {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

impl From<String> for Param {
    fn from(text: String) -> Self {
        Self::Text(text)
    }
}

impl From<i64> for Param {
    fn from(number: i64) -> Self {
        Self::Integer(number)
    }
}

impl From<i32> for Param {
    fn from(number: i32) -> Self {
        Self::Integer(number.into())
    }
}

impl From<f64> for Param {
    fn from(number: f64) -> Self {
        Self::Float(number)
    }
}

impl From<bool> for Param {
    fn from(truth: bool) -> Self {
        Self::Bool(truth)
    }
}

impl<T: Into<Self>> From<Option<T>> for Param {
    fn from(param: Option<T>) -> Self {
        param.map_or(Self::Null, Into::into)
    }
}

impl From<Sql> for Part {
    fn from(statement: Sql) -> Self {
        Self::Sql(vec![statement])
    }
}

impl From<Publish> for Part {
    fn from(message: Publish) -> Self {
        Self::Publish(vec![message])
    }
}

/// A request for a service that `triumvir participant service` calls. `content` is any JSON: a
/// `serde_json::Value`, or a text.
pub fn request(content: impl std::fmt::Display) -> Part {
    Part::Document(format!("{{\"request\":{content}}}"))
}

/// A payload for a resource of your own.
pub fn payload(bytes: impl Into<Bytes>) -> Part {
    Part::Payload(bytes.into())
}

impl Operation {
    fn new(key: impl AsRef<[u8]>, kind: v1::kv_operation::Kind) -> Self {
        Self(v1::KvOperation {
            key: Bytes::copy_from_slice(key.as_ref()),
            kind: Some(kind),
        })
    }
}

impl Add {
    /// Sets the smallest allowed sum. Below it, the participant votes NO.
    pub fn min(mut self, min: i64) -> Self {
        self.sum.min = Some(min);
        self
    }

    /// Sets the largest allowed sum. Above it, the participant votes NO.
    pub fn max(mut self, max: i64) -> Self {
        self.sum.max = Some(max);
        self
    }
}

impl From<Add> for Operation {
    fn from(Add { key, sum }: Add) -> Self {
        Self(v1::KvOperation {
            key,
            kind: Some(v1::kv_operation::Kind::Add(sum)),
        })
    }
}

impl From<Operation> for Part {
    fn from(operation: Operation) -> Self {
        Self::Operations(vec![operation])
    }
}

impl From<Add> for Part {
    fn from(add: Add) -> Self {
        Operation::from(add).into()
    }
}

impl From<Vec<Operation>> for Part {
    fn from(operations: Vec<Operation>) -> Self {
        Self::Operations(operations)
    }
}

impl Part {
    /// Whether [`Wait::Applied`](crate::Wait::Applied) is the default for this part. Applications expect to
    /// read their changes in a database right after the commit, and that messages of one transaction
    /// follow those of the one before. A JSON document can be for either.
    pub(crate) fn is_awaited(&self) -> bool {
        match self {
            Self::Prepared(_) | Self::Sql(_) | Self::Publish(_) | Self::Document(_) => true,
            Self::Operations(_) | Self::Payload(_) => false,
        }
    }

    /// Adds another part for the same participant. Works only if both are key-value operations, SQL
    /// statements, messages, or named pieces.
    pub(crate) fn join(&mut self, other: Self) -> Result<(), ()> {
        match (self, other) {
            (Self::Operations(own), Self::Operations(other)) => {
                own.extend(other);
                Ok(())
            }
            (Self::Sql(own), Self::Sql(other)) => {
                own.extend(other);
                Ok(())
            }
            (Self::Publish(own), Self::Publish(other)) => {
                own.extend(other);
                Ok(())
            }
            (Self::Prepared(own), Self::Prepared(other))
                if !own.is_empty() && !other.is_empty() =>
            {
                own.extend(other);
                Ok(())
            }
            _ => Err(()),
        }
    }

    pub(crate) fn into_payload(self) -> Result<Bytes, Failure> {
        match self {
            Self::Operations(operations) => {
                let operations = v1::KvOperations {
                    version: limits::KV_VERSION,
                    operations: operations
                        .into_iter()
                        .map(|operation| operation.0)
                        .collect(),
                };
                Ok(operations.encode_to_vec().into())
            }
            Self::Prepared(pieces) if pieces.is_empty() => document(r#"{"prepared":true}"#),
            Self::Prepared(pieces) => {
                document(&serde_json::json!({ "prepared": pieces }).to_string())
            }
            Self::Sql(statements) => {
                let statements: Vec<_> = statements.iter().map(Sql::json).collect();
                document(&serde_json::json!({ "sql": statements }).to_string())
            }
            Self::Publish(messages) => {
                let messages: Vec<_> = messages.iter().map(Publish::json).collect();
                document(&serde_json::json!({ "publish": messages }).to_string())
            }
            Self::Document(text) => document(&text),
            Self::Payload(bytes) => Ok(bytes),
        }
    }
}

fn document(text: &str) -> Result<Bytes, Failure> {
    match document::canonical(text) {
        Ok(text) if document::is_document(text.as_bytes()) => Ok(text.into()),
        Ok(_) => Err(Failure::new(
            Code::Malformed,
            "a part must be a JSON object",
        )),
        Err(error) => Err(Failure::new(Code::Malformed, error.to_string())),
    }
}
