package dev.triumvir.xa.internal.support;

/** The rules of docs/internals/java.md, in their order. Tests break each one, to show that they would notice. */
public enum Rule {
    OWN_BRANCH,
    ONLY_WRAPPED,
    NOT_FAILED,
    ONE_PHASE,
    CLUSTER_DECIDES,
    COMMITTED_IS_SUCCESS,
    CLOSE_AFTER_FAILURE,
    TIMEOUT_CLOSES,
    NO_RECEIVE_WHILE_SILENT,
    OWN_XIDS,
    RESOLVE_FIRST,
    KEEP_UNTIL_CONFIRMED,
    CONFIRM_ONLY_OK,
    OWED_THEN_SCAN,
    KILL_FIRST,
    RECORD_HEURISTIC,
    SCAN_FIRST
}
