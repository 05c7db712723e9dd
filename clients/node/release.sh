#!/bin/sh
# Packs the package as ARCHIVE. Then installs it outside the checkout, from that archive and from a git URL, and
# commits a transaction with each. Needs `triumvir` in PATH.
set -eu

archive=$(realpath "${1:?usage: release.sh ARCHIVE}")
package=$(cd "$(dirname "$0")" && pwd)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
export npm_config_audit=false npm_config_fund=false npm_config_prefer_offline=true npm_config_update_notifier=false

# A copy has no stale build, and leaves the checkout as it is.
copy=$work/repository/clients/node
mkdir -p "$copy"
cd "$package"
cp -R src ./*.json .npmrc README.md ../../LICENSE "$copy"
cd "$work/repository"
git init --quiet
git add .
git -c user.name=release -c user.email=release@localhost -c commit.gpgsign=false commit --quiet --message release
cd "$copy"
npm ci --ignore-scripts
packed=$(npm pack --silent --pack-destination "$work")
mv "$work/$packed" "$archive"

commit_after() {
    cd "$(mktemp -d "$work/project.XXXXXX")"
    echo '{}' >package.json
    "$@"
    cp "$package/test/installed.mjs" .
    node installed.mjs
}

commit_after npm install "$archive"
# npm cannot install a subdirectory of a repository. The only build in this project is that of the package.
commit_after npx --yes pnpm@12 add --store-dir "$work/store" --dangerously-allow-all-builds \
    "git+file://$work/repository#path:/clients/node"
