# Runs in the VM, once per boot: a node on an encrypted disk joins the mesh of `reboot`, and is rebooted without a word.
# shellcheck shell=bash
# shellcheck source=cli/tests/package/helpers.sh
source helpers.sh

hosts_the_app() { bocage -o json node apps | jq -e '.[0] | .instances == ["running"] and .health.state == "healthy"'; }
has_resumed() { bocage -o json node pause --check | jq -e '.state == "running"'; }
is_encrypted() { [[ $(findmnt -no SOURCE --target "$1") == /dev/mapper/bocage* ]]; }

case $BOOT in
1)
    add_operator
    echo -n 'a long passphrase' >~ada/phrase
    follow encryption 'Encrypt the disk' "s,/dev/DISK,/dev/vda,; s,tang.example.org,203.0.113.1,
        s/luksFormat/& -q --pbkdf pbkdf2 --key-file phrase/; s/luks bind/& -y -k phrase/; /apt install/d"
    bocage node join "$(<token)" --name cornel --jurisdiction BE --site ghent --announce 203.0.113.15:4001 \
        --cpu 1 --memory 1GiB --disk 5GiB --containers --no-input
    systemctl enable --now bocage bocage-runner
    eventually hosts_the_app
    eventually bocage node pause --check
    echo "Rebooting ($SECONDS s)"
    exit 194
    ;;
2)
    journalctl --boot -1 --unit bocage-pause --output cat | tee /dev/stderr | grep -q 'The node is paused'
    eventually has_resumed
    is_encrypted "$node"
    is_encrypted /var/lib/bocage-runner
    eventually hosts_the_app
    follow reboots 'Unattended upgrades' '/apt install/d'
    systemctl is-active bocage-reboot.timer
    echo "Resumed ($SECONDS s)"
    # The timer's unit pauses, and then reboots. Here it only says so.
    mkdir -p /run/systemd/system/bocage-reboot.service.d
    printf '%s\n' '[Service]' 'ExecSearchPath=/run/instead' >/run/systemd/system/bocage-reboot.service.d/test.conf
    install -D /dev/stdin /run/instead/systemctl <<<$'#!/bin/sh\necho "$@" >/run/asked'
    systemctl daemon-reload
    systemctl start bocage-reboot
    [[ ! -e /run/asked ]]
    touch /run/reboot-required
    systemctl start bocage-reboot
    [[ $(</run/asked) == reboot ]]
    bocage -o json node pause --check | jq -e '.state == "paused"'
    bocage node pause --undo
    ;;
esac
