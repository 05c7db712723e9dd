"""The state of a transaction, its context and its retries. This layer sends no statement."""
