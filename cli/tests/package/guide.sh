# Runs in the VM, once per boot: an operator follows the installed guides, and a volume survives what they do.
# shellcheck shell=bash
# shellcheck source=cli/tests/package/helpers.sh
source helpers.sh
key=$node/keys/operator.key

tenant() { bocage --node 127.0.0.1:4080 "$@"; }
app() { curl -fsSm 60 -H "Host: $(<host)" "http://127.0.0.1:8080/$1" "${@:2}"; }
pids() { systemctl show bocage bocage-runner bocage-volumes -p MainPID; }
restarted_often() { (($(systemctl show bocage -p NRestarts --value) > 5)); }

# The expected bytes derive from the name, so that checking them depends on no other file.
contents() { seq -f "$1 %g" 20000; }
store() { [[ $(contents "$1" | app "cgi-bin/store?$1" --data-binary @-) == synced ]]; }
volume_has() {
    eventually app "data/$1"
    for name; do app "data/$name" | cmp - <(contents "$name"); done
    echo "The volume has: $*"
}

install_node() {
    [[ $(stat -fc %T /sys/fs/cgroup) == cgroup2fs ]]
    add_operator
    ln package.deb ~ada/bocage_1.deb
    follow join 'Create a mesh' 's/node.example.org/203.0.113.15/
        s/--cpu 2/--cpu 1/; s/20GiB/8GiB --containers --recovery 3 --threshold 2/'
    follow install Containers
    follow join 'Invite an operator'
    follow upgrade 'Restart the runner'
    follow upgrade 'Drain a node'
    follow troubleshooting 'Record a node for a bug report'
    follow install 'Socket activation'
}

manage_keys() {
    echo 'a long passphrase' >~ada/phrase
    mv "$key".recovery-* ~ada
    follow keys 'Rotate a key' '/tenant key/d'
    follow keys 'Recover a lost or stolen key'
    follow keys 'Back up a key' "s,FILE,$key,; s,$, --passphrase-file phrase,; 1a sudo rm $key"
    follow governance 'Amend the charter' /PROPOSAL_ID/d
    [[ -z $(find /var/lib/bocage ! -user bocage) ]]
}

deploy() {
    mkdir -p root/{bin,www/cgi-bin} app
    cp /usr/bin/busybox root/bin/
    printf '%s\n' '#!/bin/busybox sh' 'set -e' 'file=/www/data/$QUERY_STRING' \
        'busybox head -c "$CONTENT_LENGTH" >"$file"' 'busybox sync "$file" /www/data' \
        'printf "Content-Type: text/plain\r\n\r\nsynced"' >root/www/cgi-bin/store
    chmod +x root/www/cgi-bin/store
    umoci init --layout image
    umoci new --image image:1
    tar -cf layer.tar -C root .
    umoci raw add-layer --image image:1 layer.tar
    cat >app/bocage.toml <<TOML
app = "notes"
place.allow_degraded = true
volumes.data = { path = "/www/data", size = "64MiB" }
[container]
image = "oci:$PWD/image:1"
command = ["/bin/busybox", "httpd", "-f", "-p", "8000", "-h", "/www"]
port = 8000
TOML
    tenant login
    tenant -o json deploy app | jq -er .host >host
    eventually store deployed
}

upgrade() {
    local before
    before=$(pids)
    dpkg -i package.deb | tee upgrade.log
    grep -q 'notes .*1 instance will restart' upgrade.log
    needrestart -l -r a
    [[ $(bocage runner restart 2>&1 || true) == *'not confirmed'* ]]
    [[ $(pids) == "$before" ]]
    follow upgrade 'Rolling upgrade' 's/apt install/& --yes/'
    before=$(systemctl show bocage-volumes -p MainPID --value)
    bocage runner restart --yes
    [[ $(ps -o user:20= "$before") == bocage-volumes ]]
    grep -q '^CapPrm:.0*$' "/proc/$before/status"
    bocage runner restart --volumes --yes
    [[ ! -e /proc/$before ]]
}

outlast_a_fault() {
    mv $node/bocage.toml{,.away}
    systemctl restart --no-block bocage
    eventually restarted_often
    mv $node/bocage.toml{.away,}
    eventually curl -fsm 5 127.0.0.1:4080/readyz
}

case $BOOT in
1)
    install_node
    manage_keys
    deploy
    upgrade
    volume_has deployed
    store before-reboot
    exit 194
    ;;
2)
    volume_has deployed before-reboot
    store before-power-cut
    exit 195
    ;;
3)
    volume_has deployed before-reboot before-power-cut
    outlast_a_fault
    eventually store afterwards
    volume_has before-power-cut afterwards
    bocage doctor
    ;;
esac
