#!/bin/sh
# Installs the Bocage client from a copy of a release, after checking the project's signature on it.
#
#   sh install.sh URL [DIRECTORY]    the default is ~/.local/bin
#
# The project's public key is in this file, so whoever gave you the file could have replaced it. To trust nobody else,
# get this file from the project. BOCAGE_RELEASE_KEY names the file of another key.
set -eu

# scripts/release fills it in.
public_key='@PUBLIC_KEY@'

fail() {
    echo "install.sh: $1" >&2
    exit 1
}

platform() {
    case $(uname -s) in
    Linux) system=linux ;;
    Darwin) system=macos ;;
    MINGW* | MSYS* | CYGWIN*) system=windows ;;
    *) fail "there is no client for $(uname -s): build it from source" ;;
    esac
    case $(uname -m) in
    x86_64 | amd64) echo "$system-x86_64" ;;
    aarch64 | arm64) echo "$system-aarch64" ;;
    *) fail "there is no client for $(uname -m): build it from source" ;;
    esac
}

fetch() {
    curl --fail --silent --show-error --location --retry 3 --output "$work/$1" "$url/$1" ||
        fail "cannot download $url/$1: check the address, or ask your hoster"
}

# All is in a function, so that a download of this script that breaks off runs nothing.
main() {
    if [ "${1:-}" = --platform ]; then
        platform
        return
    fi
    [ $# -ge 1 ] || fail "pass the address that you got this script from, without /install.sh"
    url=${1%/} directory=${2:-$HOME/.local/bin} wanted=$(platform)
    for program in curl openssl tar gzip; do
        command -v "$program" >/dev/null || fail "$program is missing: install it, and run this again"
    done
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
    trap 'exit 130' INT TERM HUP

    key=${BOCAGE_RELEASE_KEY:-$work/key.pem} source=${BOCAGE_RELEASE_KEY:-this script}
    printf '%s\n' "$public_key" >"$work/key.pem"
    grep -qs 'PUBLIC KEY' "$key" ||
        fail "$source has no public key: use a release's install.sh, or name the key's file in BOCAGE_RELEASE_KEY"
    fetch SHA256SUMS
    fetch SHA256SUMS.sig
    openssl dgst -sha256 -verify "$key" -signature "$work/SHA256SUMS.sig" "$work/SHA256SUMS" >/dev/null 2>&1 ||
        fail "the release at $url is not signed by the project's key in $source, so nothing was installed: tell your hoster"

    listed=$(grep -E "^[0-9a-f]{64}  bocage-client-[0-9A-Za-z.+-]+-$wanted\.tar\.gz\$" "$work/SHA256SUMS" | tail -n 1)
    [ -n "$listed" ] || fail "the release at $url has no client for $wanted: build it from source"
    archive=${listed##* }
    fetch "$archive"
    [ "$(openssl dgst -sha256 -r <"$work/$archive" | cut -c1-64)" = "${listed%% *}" ] ||
        fail "$archive differs from its signed checksum, so nothing was installed: try again, or tell your hoster"

    name=bocage
    [ "${wanted%-*}" != windows ] || name=bocage.exe
    (cd "$work" && gzip -dc "$archive" | tar -xf - "$name")
    # Renamed into place, so that an interruption or a running client does no harm.
    { mkdir -p "$directory" && cp "$work/$name" "$directory/.$name.new" && chmod 755 "$directory/.$name.new" &&
        mv -f "$directory/.$name.new" "$directory/$name"; } ||
        fail "cannot write to $directory: name another directory after the address"
    directory=$(CDPATH='' cd -- "$directory" && pwd)
    echo "Installed $("$directory/$name" --version) as $directory/$name, signed by the key in $source"
    case :$PATH: in
    *:"$directory":*) ;;
    *) echo "Add it to your PATH: export PATH=\"$directory:\$PATH\"" ;;
    esac
}

main "$@"
