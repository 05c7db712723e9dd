#!/bin/sh
# Builds the program OUT/inventory, with its sources in OUT/python. It needs these packages:
#     pip install grpcio grpcio-tools 'psycopg[binary,pool]'
set -eu
out=${1:?usage: build.sh OUT}
here=$(cd "$(dirname "$0")" && pwd)
mkdir -p "$out/python"
cd "$out/python"
cp "$here/inventory.py" .

# With `-I proto`, the modules would be in a package `triumvir`, which the client package of that name would hide.
python3 -m grpc_tools.protoc -I "$here/../../../../proto/triumvir/participant/v1" \
    --python_out=. --pyi_out=. --grpc_python_out=. participant.proto

python3 -m zipapp . --main inventory:main --python "$(command -v python3)" --output ../inventory
