//! The messages of a commit request whose decoders limit the number of elements.
//!
//! An empty element has two bytes on the wire and up to a hundred in memory. A decoder without a limit would
//! need a gigabyte for the largest message, before anybody could check it. These decoders keep one element more
//! than is allowed, so that the receiver notices the excess and refuses the message. The generated code would
//! have the same fields and the same format. A test fails if the schema has a field that is missing here.

use bytes::{Buf, BufMut, Bytes};
use prost::encoding::{self, DecodeContext, WireType, skip_field};
use prost::{DecodeError, Message};

use crate::limits::{FRAME_COMMITS_MAX, PARTICIPANTS_MAX};
use crate::v1::{CarriedVotes, Mode, NumberedCommit, Part, Wait};

/// A batch of commits from a client.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct CommitFrame {
    /// At most [`FRAME_COMMITS_MAX`] are allowed.
    pub commits: Vec<NumberedCommit>,
}

/// A request to commit a transaction.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct CommitRequest {
    /// A UUIDv7, 16 bytes. If empty, the replica creates one.
    pub txn: Bytes,
    /// The id of the first attempt at the same work. If empty, this is the first attempt.
    pub first_attempt: Bytes,
    /// A [`Mode`].
    pub mode: i32,
    /// At most [`PARTICIPANTS_MAX`] are allowed.
    pub parts: Vec<Part>,
    /// A [`Wait`].
    pub wait: i32,
    /// The caller's span as a W3C `traceparent`.
    pub trace_parent: String,
    /// `txn` was drawn for this request, so no work can be prepared under it that `parts` does not name.
    pub own_id: bool,
    /// Set if the application carries the votes.
    #[doc(hidden)]
    pub carried: Option<CarriedVotes>,
    /// Why it does not, for people.
    #[doc(hidden)]
    pub not_carried: String,
}

impl CommitRequest {
    /// The commit protocol.
    pub fn mode(&self) -> Mode {
        Mode::try_from(self.mode).unwrap_or_default()
    }

    /// When the commit is answered.
    pub fn wait(&self) -> Wait {
        Wait::try_from(self.wait).unwrap_or_default()
    }
}

/// Decodes an element, or skips it if there are more than `max` already.
fn merge_up_to<M: Message + Default>(
    max: usize,
    elements: &mut Vec<M>,
    (tag, wire_type): (u32, WireType),
    buf: &mut impl Buf,
    context: DecodeContext,
) -> Result<(), DecodeError> {
    if elements.len() > max {
        return skip_field(wire_type, tag, buf, context);
    }
    encoding::message::merge_repeated(wire_type, elements, buf, context)
}

impl Message for CommitFrame {
    fn encode_raw(&self, buf: &mut impl BufMut) {
        encoding::message::encode_repeated(1, &self.commits, buf);
    }

    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buf: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        let field = (tag, wire_type);
        match tag {
            1 => merge_up_to(FRAME_COMMITS_MAX, &mut self.commits, field, buf, context),
            _ => skip_field(wire_type, tag, buf, context),
        }
    }

    fn encoded_len(&self) -> usize {
        encoding::message::encoded_len_repeated(1, &self.commits)
    }

    fn clear(&mut self) {
        *self = Self::default();
    }
}

impl Message for CommitRequest {
    fn encode_raw(&self, buf: &mut impl BufMut) {
        for (tag, id) in [(1, &self.txn), (2, &self.first_attempt)] {
            if !id.is_empty() {
                encoding::bytes::encode(tag, id, buf);
            }
        }
        if self.mode != 0 {
            encoding::int32::encode(3, &self.mode, buf);
        }
        encoding::message::encode_repeated(4, &self.parts, buf);
        if self.wait != 0 {
            encoding::int32::encode(5, &self.wait, buf);
        }
        if !self.trace_parent.is_empty() {
            encoding::string::encode(6, &self.trace_parent, buf);
        }
        if self.own_id {
            encoding::bool::encode(7, &self.own_id, buf);
        }
        if let Some(carried) = &self.carried {
            encoding::message::encode(8, carried, buf);
        }
        if !self.not_carried.is_empty() {
            encoding::string::encode(9, &self.not_carried, buf);
        }
    }

    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buf: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        let field = (tag, wire_type);
        match tag {
            1 => encoding::bytes::merge(wire_type, &mut self.txn, buf, context),
            2 => encoding::bytes::merge(wire_type, &mut self.first_attempt, buf, context),
            3 => encoding::int32::merge(wire_type, &mut self.mode, buf, context),
            4 => merge_up_to(PARTICIPANTS_MAX, &mut self.parts, field, buf, context),
            5 => encoding::int32::merge(wire_type, &mut self.wait, buf, context),
            6 => encoding::string::merge(wire_type, &mut self.trace_parent, buf, context),
            7 => encoding::bool::merge(wire_type, &mut self.own_id, buf, context),
            8 => encoding::message::merge(
                wire_type,
                self.carried.get_or_insert_default(),
                buf,
                context,
            ),
            9 => encoding::string::merge(wire_type, &mut self.not_carried, buf, context),
            _ => skip_field(wire_type, tag, buf, context),
        }
    }

    fn encoded_len(&self) -> usize {
        let ids = [(1, &self.txn), (2, &self.first_attempt)];
        let ids = ids.into_iter().filter(|(_, id)| !id.is_empty());
        let numbers = [(3, &self.mode), (5, &self.wait)];
        let numbers = numbers.into_iter().filter(|(_, number)| **number != 0);
        let texts = [(6, &self.trace_parent), (9, &self.not_carried)];
        let texts = texts.into_iter().filter(|(_, text)| !text.is_empty());
        let own_id = self.own_id.then(|| encoding::bool::encoded_len(7, &true));
        ids.map(|(tag, id)| encoding::bytes::encoded_len(tag, id))
            .chain(numbers.map(|(tag, number)| encoding::int32::encoded_len(tag, number)))
            .chain(texts.map(|(tag, text)| encoding::string::encoded_len(tag, text)))
            .chain(own_id)
            .chain(
                self.carried
                    .iter()
                    .map(|votes| encoding::message::encoded_len(8, votes)),
            )
            .sum::<usize>()
            + encoding::message::encoded_len_repeated(4, &self.parts)
    }

    fn clear(&mut self) {
        *self = Self::default();
    }
}

#[cfg(test)]
mod tests {
    use prost_types::FileDescriptorSet;
    use prost_types::field_descriptor_proto::Type;

    use super::*;

    #[test]
    fn a_request_is_read_back() {
        let part = |participant: &str| Part {
            participant: participant.to_owned(),
            payload: Bytes::from_static(b"work"),
        };
        let request = CommitRequest {
            txn: vec![1; 16].into(),
            first_attempt: vec![2; 16].into(),
            mode: Mode::TwoPhase.into(),
            parts: vec![part("a"), part("b")],
            wait: Wait::Applied.into(),
            trace_parent: "00-1-2-01".to_owned(),
            own_id: true,
            carried: Some(CarriedVotes::default()),
            not_carried: "why".to_owned(),
        };
        let commits = vec![NumberedCommit {
            number: 7,
            request: Some(request),
            timeout_millis: 8,
        }];
        let frame = CommitFrame { commits };
        let bytes = frame.encode_to_vec();
        assert_eq!(bytes.len(), frame.encoded_len());
        assert_eq!(CommitFrame::decode(&bytes[..]).unwrap(), frame);
        assert!(CommitRequest::default().encode_to_vec().is_empty());
    }

    /// For each field of the schema: a message with only this field is the same after decoding and encoding.
    #[test]
    fn no_field_of_the_schema_is_missing() {
        fn read_back<M: Message + Default>(bytes: &[u8]) -> Vec<u8> {
            M::decode(bytes).unwrap().encode_to_vec()
        }
        let descriptors = FileDescriptorSet::decode(crate::DESCRIPTORS).unwrap();
        let messages = descriptors.file.iter().flat_map(|file| &file.message_type);
        let mut fields = 0;
        for message in messages {
            let read_back = match message.name() {
                "CommitFrame" => read_back::<CommitFrame>,
                "CommitRequest" => read_back::<CommitRequest>,
                _ => continue,
            };
            for field in &message.field {
                let tag = u32::try_from(field.number()).unwrap();
                let mut bytes = Vec::new();
                match field.r#type() {
                    Type::Bytes | Type::String => {
                        encoding::string::encode(tag, &"x".into(), &mut bytes)
                    }
                    Type::Message => encoding::message::encode(tag, &(), &mut bytes),
                    Type::Enum | Type::Uint32 | Type::Uint64 | Type::Bool => {
                        encoding::int32::encode(tag, &1, &mut bytes);
                    }
                    other => panic!("{other:?}: encode a value of this type here"),
                }
                assert_eq!(
                    read_back(&bytes),
                    bytes,
                    "{}.{}",
                    message.name(),
                    field.name()
                );
                fields += 1;
            }
        }
        assert!(fields >= 7);
    }

    /// An empty element is its tag and the length 0.
    #[test]
    fn what_exceeds_the_limit_is_not_kept() {
        let commits = CommitFrame::decode(&[10, 0].repeat(1 << 20)[..]).unwrap();
        assert_eq!(commits.commits.len(), FRAME_COMMITS_MAX + 1);
        assert!(commits.commits.capacity() < 1 << 10);
        let request = CommitRequest::decode(&[34, 0].repeat(1 << 20)[..]).unwrap();
        assert_eq!(request.parts.len(), PARTICIPANTS_MAX + 1);
        assert!(request.parts.capacity() < 1 << 10);
    }
}
