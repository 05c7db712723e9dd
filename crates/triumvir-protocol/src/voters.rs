//! The participants of a transaction whose votes its application carries. See docs/internals/carried-votes.md.

use std::fmt;

use crate::{Digest, Mode, ParticipantId, Terms};

/// Each id takes three decimal digits.
const BASE: u32 = 1000;

/// What the digest begins with. Nobody can find content whose hash does.
const TAG: &[u8; 28] = b"the application has voted at";

/// Up to three databases, as one number that fits into the name or the marker of their prepared work. That work is all
/// the content of such a transaction, so its digest is this number, too.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Voters(u32);

impl Voters {
    /// The highest id of a voter. With a higher one, the marker in MariaDB would not fit into its column.
    pub const ID_MAX: u32 = 899;

    /// The digits that stand for `participant`. Those of all voters, in ascending order, make the number.
    pub fn digits(participant: ParticipantId) -> Option<String> {
        (participant.0 <= Self::ID_MAX).then(|| format!("{:03}", participant.0))
    }

    /// `None` unless `number` has one to three ids in ascending order.
    pub fn new(number: u64) -> Option<Self> {
        let number = u32::try_from(number).ok().filter(|it| *it < BASE.pow(3))?;
        let ids: Vec<_> = Self(number).participants().map(|id| id.0).collect();
        let is_ascending = ids.is_sorted_by(|one, next| one < next);
        (is_ascending && *ids.last()? <= Self::ID_MAX).then_some(Self(number))
    }

    /// The same for the number in decimal digits.
    pub fn parse(digits: &str) -> Option<Self> {
        let is_plain = digits.bytes().all(|byte| byte.is_ascii_digit());
        Self::new(digits.parse().ok().filter(|_| is_plain)?)
    }

    /// The voters that `digest` stands for, if it is that of a carried transaction.
    pub fn of(digest: Digest) -> Option<Self> {
        let number = digest.0.strip_prefix(TAG)?.try_into().ok()?;
        Self::new(u32::from_be_bytes(number).into())
    }

    /// In ascending order.
    pub fn participants(self) -> impl Iterator<Item = ParticipantId> {
        let ids = [self.0 / BASE / BASE, self.0 / BASE % BASE, self.0 % BASE];
        ids.into_iter().skip_while(|id| *id == 0).map(ParticipantId)
    }

    /// The digest of their transaction.
    pub fn digest(self) -> Digest {
        let mut bytes = [0; 32];
        bytes[..TAG.len()].copy_from_slice(TAG);
        bytes[TAG.len()..].copy_from_slice(&self.0.to_be_bytes());
        Digest(bytes)
    }

    /// The terms of their transaction.
    pub fn terms(self) -> Terms {
        Terms {
            participants: self.participants().collect(),
            mode: Mode::ThreePhase,
            digest: self.digest(),
        }
    }
}

impl fmt::Display for Voters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.participants()
            .try_for_each(|id| write!(f, "{:03}", id.0))
    }
}

impl Digest {
    /// Whether it is the digest of a transaction whose votes its application carries.
    #[doc(hidden)]
    pub fn is_carried(self) -> bool {
        self.0.starts_with(TAG)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_digits_and_the_digest_name_the_same_participants() {
        for (digits, ids) in [
            ("007", &[7][..]),
            ("001020", &[1, 20]),
            ("001002899", &[1, 2, 899]),
        ] {
            let voters = Voters::parse(digits).unwrap();
            assert_eq!(voters.to_string(), digits);
            assert!(voters.participants().map(|id| id.0).eq(ids.iter().copied()));
            assert_eq!(Voters::of(voters.digest()), Some(voters));
        }
        assert_eq!(Voters::of(Digest([0; 32])), None);
    }

    #[test]
    fn other_numbers_name_nobody() {
        for digits in [
            "",
            "000",
            "+1",
            "002001",
            "001001",
            "001000",
            "900",
            "001002003004",
        ] {
            assert_eq!(Voters::parse(digits), None, "{digits}");
        }
    }
}
