//! The first steps of some searches, as lines of a transcript.

/// p1 has voted YES and p2 READ; the leader has not received the votes.
pub(super) const READ: &str = "\
n1 is activated
a client asks n1: commit a
p1 receives n -> p1: CAN-COMMIT with work a
p1 has prepared: Yes
p2 receives n -> p2: CAN-COMMIT with work a
p2 has prepared: Read";

/// p1 and p2 have voted YES, and p3 READ.
pub(super) const READ_OF_THREE: &str = "\
n1 is activated
a client asks n1: commit a
p1 receives n -> p1: CAN-COMMIT with work a
p1 has prepared: Yes
p2 receives n -> p2: CAN-COMMIT with work a
p2 has prepared: Yes
p3 receives n -> p3: CAN-COMMIT with work a
p3 has prepared: Read";

/// The steps of the second leader, from its activation to the End record.
pub(super) const COMMITTED: &str = "\
n2 is activated
a client asks n2: commit a
p1 receives n -> p1: CAN-COMMIT with work a
p1 has prepared: Yes
p2 receives n -> p2: CAN-COMMIT with work a
p2 has prepared: Yes
n2 receives p1 -> n: YES a
n2 receives p2 -> n: YES a
the log appends PRE-COMMIT a voters [p1, p2]
p1 receives n -> p1: PRE-COMMIT@0.0 a
n2 receives p1 -> n: ACK@0.0 a
p1 receives n -> p1: DO-COMMIT a
p2 receives n -> p2: DO-COMMIT a
n2 receives p1 -> n: COMMITTED a
n2 receives p2 -> n: COMMITTED a
the log appends END commit";

/// p1 has started a fence round, and p2 has accepted abort in it. Then the leader starts a higher
/// ballot, for which p3 has given its promise.
pub(super) const OVERTAKEN: &str = "\
n1 receives p1 -> n: YES a
n1 receives p2 -> n: YES a
n1 receives p3 -> n: YES a
the log appends PRE-COMMIT a voters [p1, p2, p3]
p1: timer Inquire, twice
p1 receives p2 -> p1: PREPARED 0.0 a
p1 receives p3 -> p1: PREPARED 0.0 a
p1: timer Fence
p2 receives p1 -> p2: FENCE 1.1 a
p3 receives p1 -> p3: FENCE 1.1 a
p1 receives p2 -> p1: PROMISE 1.1 a
p1 receives p3 -> p1: PROMISE 1.1 a
p2 receives p1 -> p2: ACCEPT abort@1.1 a
n1 receives p3 -> n: REFUSE 1.1 a
p3 receives n -> p3: FENCE 2.0 a
n1 receives p3 -> n: PROMISE 2.0 a
the log appends ACCEPT commit@2.0 expecting 0.0";

/// The steps of the second leader in [`fenced`].
pub(super) const FENCED: &str = "\
n2 is activated
a client asks n2: commit a
p1 receives n -> p1: CAN-COMMIT with work a
p1 has prepared: Yes
p2 receives n -> p2: CAN-COMMIT with work a
p2 has prepared: Yes
n2 receives p1 -> n: YES a
n2 receives p2 -> n: YES a
the log appends PRE-COMMIT a voters [p1, p2]
p1: timer Inquire, twice
p2 receives p1 -> p2: POLL a
p1 receives p2 -> p1: PREPARED 0.0 a
p1: timer Fence
p1 receives n -> p1: PRE-COMMIT@0.0 a
n2 receives p1 -> n: REFUSE 1.1 a
p2 receives n -> p2: FENCE 2.0 a
n2 receives p2 -> n: PROMISE 2.0 a
the log appends ACCEPT commit@2.0 expecting 0.0
p2 receives n -> p2: PRE-COMMIT@2.0 a
n2 receives p2 -> n: ACK@2.0 a
p1 receives n -> p1: DO-COMMIT a
p2 receives n -> p2: DO-COMMIT a
n2 receives p1 -> n: COMMITTED a
n2 receives p2 -> n: COMMITTED a
the log appends END commit";

/// The second leader has recorded abort at a ballot, and p1 has accepted it. The first leader has applied only the
/// pre-commit.
pub(super) const ABORTED_AT_ONE: &str = "\
n1 receives p1 -> n: YES a
n1 receives p2 -> n: YES a
the log appends PRE-COMMIT a voters [p1, p2]
n2 is activated
p1: timer Inquire, twice
p1 receives p2 -> p1: PREPARED 0.0 a
p1: timer Fence
p2 receives p1 -> p2: FENCE 1.1 a
p1 receives p2 -> p1: PROMISE 1.1 a
p1 receives n -> p1: PRE-COMMIT@0.0 a
n2 receives p1 -> n: REFUSE 1.1 accepted abort@1.1 a
p1 receives n -> p1: FENCE 2.0 a
n2 receives p1 -> n: PROMISE 2.0 accepted abort@1.1 a
the log appends ACCEPT abort@2.0 expecting 0.0
p1 receives n -> p1: ACCEPT abort@2.0 a";
