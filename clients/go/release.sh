#!/bin/sh
# Packs the module as ARCHIVE, a .tar.gz. Then installs it outside the checkout as docs/use/go.md says, from that
# archive and from the repository's last commit, and commits a transaction there. Needs `triumvir` in PATH.
set -eu

archive=$(realpath "${1:?usage: release.sh ARCHIVE}")
name=$(basename "$archive" .tar.gz)
module=$(dirname "$(realpath "$0")")
root=$(realpath "$module/../..")
temporary=$(mktemp -d)
trap 'rm -rf "$temporary"' EXIT
cd "$temporary"

cp -R "$module" "$name"
rm -r "$name/tests" "$name/tests-without-servers" "$name/release.sh" "$name"/go.work*
cp "$root/LICENSE" "$name"
# The archive lacks the other pages, so the links to them become plain text.
sed -zE 's/\[([^]]+)\]\([^)]*\.md[^)]*\)/\1/g' "$root/docs/use/go.md" >"$name/README.md"
tar --sort=name --owner=0 --group=0 --numeric-owner -czf "$archive" "$name"
rm -r "$name"
tar -xzf "$archive"

# Git reads only this repository.
export GOPRIVATE=git.invalid GIT_CONFIG_COUNT=3
export GIT_CONFIG_KEY_0="url.file://$root.insteadOf" GIT_CONFIG_VALUE_0=https://git.invalid/triumvir
export GIT_CONFIG_KEY_1=protocol.allow GIT_CONFIG_VALUE_1=never GIT_CONFIG_KEY_2=protocol.file.allow GIT_CONFIG_VALUE_2=always

for source in "$temporary/$name" "git.invalid/triumvir.git/clients/go@$(git -C "$root" rev-parse HEAD)"; do
    cd "$(mktemp -d -p "$temporary")"
    cp "$module/tests/installed/main.go" .
    go mod init shop
    go mod edit -replace "triumvir.dev/triumvir=$source"
    go mod tidy
    if grep indirect go.mod; then
        echo "the module forces these on its users" >&2
        exit 1
    fi
    go run -race .
done
