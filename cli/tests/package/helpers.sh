# For the scripts that run in the VM.
# shellcheck shell=bash
set -Eeuo pipefail
trap 'echo "FAILED at line $LINENO: $BASH_COMMAND"; journalctl -u "bocage*" -n 30 -o cat --no-pager' ERR
export node=/var/lib/bocage/node

# follow PAGE HEADING [SED_SCRIPT]: runs a section's commands as an ordinary user. The script fills in placeholders.
follow() {
    local commands
    commands=$(awk -v heading="$2" '/^```/ { code = /^```sh/; next }
        !code && sub(/^#+ /, "") { inside = $0 == heading } inside && code' "/usr/share/doc/bocage/$1.md" |
        sed "${3:-}")
    echo "--- $1: $2 ($SECONDS s)"
    [[ -n $commands ]]
    sudo -u ada bash -exc "cd; $commands"
}

eventually() {
    local deadline=$((SECONDS + 300))
    until "$@" &>/dev/null; do
        ((SECONDS < deadline)) || { "$@"; return; }
        sleep 3
    done
}

add_operator() {
    useradd --create-home ada
    echo 'ada ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/ada
}
