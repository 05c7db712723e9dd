"""Commits a transaction with at most one writer without the cluster, as in docs/internals/one-phase.md."""
