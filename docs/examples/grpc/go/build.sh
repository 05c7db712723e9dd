#!/bin/sh
# Builds the program OUT/inventory, with its sources in OUT/go. It needs Go and protoc. go.mod names the plugins.
set -eu
out=${1:?usage: build.sh OUT}
here=$(cd "$(dirname "$0")" && pwd)
mkdir -p "$out/go"
cd "$out/go"
cp "$here/main.go" "$here/go.mod" "$here/go.sum" .

# These options put the generated package into this module.
proto=triumvir/participant/v1/participant.proto
options="module=inventory,M$proto=inventory/participantv1"
go build -buildvcs=false -o plugins/ tool
PATH="$PWD/plugins:$PATH" protoc -I "$here/../../../../proto" \
    --go_out=. --go_opt="$options" --go-grpc_out=. --go-grpc_opt="$options" "$proto"

go build -buildvcs=false -o ../inventory .
