package dev.triumvir.xa;

/** How a transaction has ended. */
public enum Outcome {
    /** All of the work is committed, or will be by recovery. */
    COMMITTED,
    /** None of the work is committed. */
    ROLLED_BACK,
    /** All of the work is committed or none, but this instance cannot tell which. */
    UNKNOWN
}
