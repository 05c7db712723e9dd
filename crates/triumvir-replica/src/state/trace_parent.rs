//! The caller's span, which a commit request brings to the owner.

/// The span of a caller, which is sampled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TraceParent {
    pub(crate) trace: u128,
    pub(crate) span: u64,
}

impl TraceParent {
    /// Parses a W3C `traceparent`. `None` if the span is not sampled, and if the text is not valid: the standard
    /// requires to ignore it.
    pub(crate) fn sampled(text: &str) -> Option<Self> {
        let mut parts = text.split('-');
        let (version, trace) = (parts.next()?, parts.next()?);
        let (span, flags) = (parts.next()?, parts.next()?);
        if [version, trace, span, flags].map(str::len) != [2, 32, 16, 2] || version == "ff" {
            return None;
        }
        let (trace, span) = (
            u128::from_str_radix(trace, 16),
            u64::from_str_radix(span, 16),
        );
        let (trace, span) = (trace.ok()?, span.ok()?);
        let sampled = u8::from_str_radix(flags, 16).ok()? & 1 == 1;
        (sampled && trace != 0 && span != 0).then_some(Self { trace, span })
    }
}

impl std::fmt::Display for TraceParent {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "00-{:032x}-{:016x}-01", self.trace, self.span)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

    #[test]
    fn only_a_sampled_parent_counts() {
        assert!(TraceParent::sampled(PARENT).is_some());
        // A later version may have more fields.
        assert!(TraceParent::sampled(&format!("01{}-x", &PARENT[2..])).is_some());
        let no_trace = format!("00-{:032}-b7ad6b7169203331-01", 0);
        for text in [
            "",
            "x",
            &PARENT[..54],
            &PARENT.replace("-01", "-00"),
            &no_trace,
        ] {
            assert_eq!(TraceParent::sampled(text), None, "{text}");
        }
    }
}
