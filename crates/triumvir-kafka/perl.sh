#!/bin/sh
# Perl for OpenSSL's `Configure`, without the flag `-static`. A static build passes it, and it turns OpenSSL's locks off.
for argument; do
    shift
    [ "$argument" = -static ] || set -- "$@" "$argument"
done
exec perl "$@"
