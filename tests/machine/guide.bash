# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# Runs the commands of docs/store/secure-cluster.md, which $guide names, and checks their effects.
# The caller supplies the machines, "ssh", an rclone.conf, and the functions say and fail. Both the
# virtual machine (guest.sh) and tests/cluster/guide_test.py do so.

# session COMMANDS: runs them in a new shell, as an operator does on another day.
session() {
    local enter=
    [ ! -d skein-admin ] || enter='cd skein-admin; . ./admin.sh;'
    env -i PATH="$PATH" HOME="$PWD" sh -ec "$enter $1" </dev/null >session.out 2>&1
}
must() { session "$1" || fail "${2:-$1}: $(tail -n 12 session.out)"; }
printed() { grep -qE "$1" session.out || fail "\"$1\" is not in: $(tail -n 12 session.out)"; }

# step SECTION [BLOCK]
step() {
    local commands
    commands=$(awk -v section="$1." -v block="${2:-1}" '/^## / { here = $2 == section }
        /^```/ { inside = here && /^```sh/ && ++count == block; next } inside' "${guide:?}")
    [ -n "$commands" ] || fail "the guide has no step $*"
    must "$commands" "step $*"
}

# app PASSWORD-FILE NODE COMMAND
app() {
    must "redis-cli -h db$2 -p 7001 --tls --cacert ca.pem --user app --pass \$(cat $1) $3"
}

guide_set_up() {
    step 1 && step 2 && step 3 && step 4 && printed '^hello$'
    cp rclone.conf skein-admin
    step 5 && step 6 && printed skein_kv_tls_certificate_expiry_seconds
    session 'redis-cli -h db1 -p 7001 PING'
    printed 'requires TLS'
    must 'redis-cli -h db1 -p 7001 --tls --cacert ca.pem GET greeting' && printed NOAUTH
    app app.password 1 FLUSHALL && printed NOPERM
    must 'curl --silent --cacert ca.pem https://db1:7201/metrics' && printed unauthenticated
    say "ok the guide's cluster serves, and its backup comes back from the remote"
}

guide_new_secrets() {
    local node
    step 7 && printed '^hello$'
    for node in 1 2 3; do
        must "openssl s_client -connect db$node:7001 | openssl x509 | cmp - $node.secrets/tls.pem"
    done
    must 'cp app.password former-app; cp admin.password former-admin'
    step 8
    app former-app 3 PING && printed PONG
    step 8 2
    for node in 1 2 3; do
        app former-app "$node" PING && printed WRONGPASS
        app app.password "$node" PING && printed PONG
    done
    ! session 'skein get greeting --password-file former-admin' || fail "the old password works"
    say "ok every node has its new certificate and passwords"
}

# lose NODE...: the machines come back with nothing but Skein installed.
lose() {
    local node
    for node; do
        must "ssh root@db$node 'systemctl stop skein@$node && rm -rf /var/lib/skein/$node /etc/skein/$node.*'"
    done
}

guide_machines() {
    step 9
    must 'skein cluster members' && printed 'voter +db4'
    must 'skein cluster can-stop 1 --wait'
    lose 1
    must 'configure 1; ssh root@db1 systemctl enable --now skein@1; skein cluster can-stop 2 --wait'
    say "ok a machine was added, and the founder came back from an empty disk"
}

guide_disasters() {
    must 'skein set greeting mistake'
    step 10 && step 10 2 && printed '^hello$'
    say "ok the cluster was restored from the remote"
    must 'skein set greeting later; skein cluster can-stop 2 --wait'
    lose 2 3 4
    step 11 && printed 'may lack acknowledged writes'
    step 11 2 && printed '^later$'
    must 'skein cluster can-stop 1 --wait'
    say "ok the cluster was recovered from one machine"
}
