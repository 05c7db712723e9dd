#!/usr/bin/env bash
# JSON is still an unstable output of rustdoc. If cargo itself had this variable, it would compile the dependencies again.
RUSTC_BOOTSTRAP=1 exec rustdoc "$@"
