#!/usr/bin/env bash
# In the build for tests, cargo compiles the workspace's own crates through this script. Its arguments are rustc's command.
# sh would drop the variables that have a hyphen in their names.

# A crate's tests take longer to optimise than to run. Those of these crates try millions of cases.
case "$CARGO_PKG_NAME: $* " in
triumvir-model:* | triumvir-protocol:* | triumvir-storage:*) ;;
*" --test "*) set -- "$@" -C opt-level=0 ;;
esac

# clippy compiles as rustc does, so the lints need no build of their own.
if clippy-driver --version >/dev/null 2>&1; then
    exec clippy-driver "$@"
fi
exec "$@"
