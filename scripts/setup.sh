# Machine set-up shared by scripts/demo, scripts/test and CI. Source it from the repository root.
# shellcheck shell=bash

cache="${BOCAGE_CACHE:-${HOME:-$PWD/target}/.cache/bocage}"
# Debian leaves these out of the PATH of ordinary users, and of root after a plain `su`.
export PATH="$PATH:/usr/sbin:/sbin"

# has COMMAND|/PATH
has() {
    [[ "$1" == /* && -e "$1" ]] || type -P "$1" >/dev/null
}

# install_packages PACKAGE...: as root, or through sudo if that needs no password. Otherwise prints the command.
install_packages() {
    local apt=(env DEBIAN_FRONTEND=noninteractive apt-get -qq)
    ((EUID == 0)) || apt=(sudo --non-interactive "${apt[@]}")
    if "${apt[@]}" --version &>/dev/null; then
        echo "Installing $*" >&2
        "${apt[@]}" update >&2 && "${apt[@]}" install --yes --no-install-recommends "$@" >&2 && return
    fi
    printf 'Missing system packages: %s\nOn Debian, run as root: apt-get install %s\n' "$*" "$*" >&2
    return 1
}

# need COMMAND:PACKAGE...: installs the package of each missing command.
need() {
    local pair missing=()
    for pair in "$@"; do
        has "${pair%:*}" || missing+=("${pair#*:}")
    done
    ((${#missing[@]} == 0)) || install_packages "${missing[@]}"
}

need_compilers() {
    if ! has cargo; then
        printf 'cargo is not on the PATH.\nInstall Rust 1.100 or newer: https://rustup.rs\n' >&2
        return 1
    fi
    need cc:build-essential
}

need_runner() {
    need runc:runc ip:iproute2 nft:nftables mkfs.ext4:e2fsprogs newuidmap:uidmap fusermount3:fuse3 tini-static:tini
}

# need_nextest: unless the installed one is new enough. Compiling it takes minutes, so a conda-forge build is preferred.
need_nextest() {
    local prefix="$cache/nextest" version=0.9.132
    PATH="$prefix/bin:$PATH"
    cargo-nextest nextest show-config version &>/dev/null && return
    echo "Installing cargo-nextest in $prefix" >&2
    { has micromamba && micromamba create --quiet --yes --prefix "$prefix" -c conda-forge "cargo-nextest=$version"; } ||
        env -u CARGO_TARGET_DIR CARGO_PROFILE_DEV_DEBUG=false \
            cargo install --debug --locked --force cargo-nextest --version "$version" --root "$prefix"
    hash -r
}

# need_conda COMMAND PACKAGE: a server from conda-forge that Debian lacks.
need_conda() {
    PATH="$PATH:$cache/$2/bin"
    has "$1" || { has micromamba && micromamba create --quiet --yes --prefix "$cache/$2" -c conda-forge "$2"; }
}

# Tells CI, which may run in another clone, where this machine has compiled dependencies.
share_build() {
    if [[ -z "${CI:-}" ]] && mkdir -p "$cache" 2>/dev/null; then
        ln -sfn "$(realpath -m "${CARGO_TARGET_DIR:-target}")" "$cache/last-build" || true
    fi
}
