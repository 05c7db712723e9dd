"""Sagas. `threads` and `aio` have what applications use. The other modules serve both, and do no I/O."""
