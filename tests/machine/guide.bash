# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash disable=SC2016
# Runs the commands of docs/store/secure-cluster.md, which $guide names, and checks their effects.
# The caller supplies the machines, "ssh", an rclone.conf, and the functions say and fail. Both the
# virtual machine (guest.sh) and kv/tests/setup/guide_test.py do so.

# session COMMANDS: runs them in a new shell, as an operator does on another day.
session() {
    local enter=
    [ ! -d skein-admin ] || enter='cd skein-admin;'
    env -i PATH="$PATH" HOME="$PWD" sh -ec "$enter $1" <<<"${answer:-}" >session.out 2>&1
}
must() { session "$1" || fail "${2:-$1}: $(tail -n 12 session.out)"; }
printed() { grep -qE "$1" session.out || fail "\"$1\" is not in: $(tail -n 12 session.out)"; }

# step FIRST-WORD-OF-THE-HEADING [BLOCK]
step() {
    local commands
    commands=$(awk -v section="$1" -v block="${2:-1}" '/^## / { here = $2 == section }
        /^```/ { inside = here && /^```sh/ && ++count == block; next } inside' "${guide:?}")
    [ -n "$commands" ] || fail "the guide has no step $*"
    must "$commands" "step $*"
}

# app PASSWORD-FILE NODE COMMAND
app() {
    must "redis-cli -h db$2 -p 7001 --tls --cacert ca.pem --user app --pass \$(cat $1) $3"
}

# The first node admits the others by itself, after which it can be spared.
await_all() {
    must 'skein cluster can-stop 1 --wait'
    until session 'skein cluster members' && [ "$(grep -c ' voter ' session.out)" = 3 ]; do sleep 0.2; done
}

# serves_certificates PORT PREFIX
serves_certificates() {
    local node
    for node in 1 2 3; do
        must "openssl s_client -connect db$node:$1 | openssl x509 | cmp - $2$node.secrets/tls.pem"
    done
}

guide_set_up() {
    step Start && step Start 2 && await_all
    step Connect && printed '^hello$'
    cp rclone.conf skein-admin
    step Back && step Monitor && printed skein_kv_tls_certificate_expiry_seconds
    until session 'skein status' && grep -q 'can restore from' session.out; do sleep 0.2; done
    step Back 2 && printed 'which restored timeline'
    # The guide of earlier releases also had the nightly job.
    must "ssh root@db3 'systemctl enable --now skein-snapshot.timer && systemctl start skein-snapshot'"
    must 'skein backup fetch | skein snapshot verify -'
    session 'redis-cli -h db1 -p 7001 PING'
    printed 'requires TLS'
    must 'redis-cli -h db1 -p 7001 --tls --cacert ca.pem GET greeting' && printed NOAUTH
    app app.password 1 FLUSHALL && printed NOPERM
    must 'curl --silent --cacert ca.pem https://db1:7201/metrics' && printed unauthenticated
    say "ok the guide's cluster serves, and its backup comes back from the remote"
}

# Three kinds of secrets change in one restart, and the old passwords end in a second.
guide_new_secrets() {
    local node
    must 'cp app.password former-app; cp admin.password former-admin; cp peers former-peers'
    step Renew && step Renew 2 && step Change
    ! session 'skein setup passwords --finish' || fail "passwords end before the nodes have new ones"
    step Restart && printed '\(3 of 3\)'
    serves_certificates 7001 ''
    must 'test -z "$(grep -Ff former-peers peers)" -a -z "$(find . -name previous.key)"'
    app former-app 3 PING && printed PONG
    step Change 2 && step Restart
    for node in 1 2 3; do
        app former-app "$node" PING && printed WRONGPASS
        app app.password "$node" PING && printed PONG
    done
    ! session 'skein get greeting --password-file former-admin' || fail "the old password works"
    [ ! -e skein-admin/snapshot.env ] || must 'ssh root@db3 systemctl start skein-snapshot'
    say "ok every node has its new certificate, key and passwords"
}

# lose NODE...: the machines come back with nothing but Skein installed.
lose() {
    local node
    for node; do
        must "ssh root@db$node 'systemctl stop skein@$node && rm -rf /var/lib/skein/$node /etc/skein/$node.*'"
    done
}

guide_machines() {
    step Add
    must 'skein cluster members' && printed 'voter +db4'
    must 'skein cluster can-stop db1 --wait'
    lose 1
    must 'rsync -rc 1.* root@db1:/etc/skein/; ssh root@db1 systemctl enable --now skein@1'
    must 'skein cluster can-stop db2 --wait'
    say "ok a machine was added, and the founder came back from an empty disk"
}

guide_disasters() {
    must 'ssh root@db3 systemctl stop skein-ship; skein set greeting mistake'
    answer=yes step Restore && printed '^hello$'
    say "ok the cluster was restored from the remote"
    must 'skein set greeting later; skein cluster can-stop 2 --wait'
    lose 2 3 4
    answer=yes step Recover && printed 'may lack acknowledged writes' && printed '^later$'
    must 'skein cluster can-stop 1 --wait'
    say "ok the cluster was recovered from one machine"
}

# There must be no folder skein-admin yet.
guide_etcd() {
    local range='--cacert ca.pem --data {\"key\":\"Z3JlZXRpbmc=\"} https://db3:2379/v3/kv/range'
    step skein-etcd && must "$(grep -E '^  (rsync|ssh) ' session.out)" && await_all
    step skein-etcd 2
    ! session "curl --fail $range" || fail "a client needs no certificate"
    must 'curl --silent --cacert ca.pem https://db1:2381/metrics' && printed unauthenticated
    cp rclone.conf skein-admin
    step Back && step Monitor && printed _expiry_seconds
    must 'cp admin.password former-admin'
    step Renew && step Change && step Restart && printed '\(3 of 3\)'
    serves_certificates 2381 etcd-
    must 'skein status --password-file former-admin' && step Change 2
    must "curl --fail --cert client-root.pem --key client-root.key $range" && printed aGVsbG8=
    say "ok the guide's skein-etcd serves, is backed up, and has new certificates and passwords"
}

guide_etcd_disasters() {
    local get='curl --fail --cacert ca.pem --data {\"key\":\"Z3JlZXRpbmc=\"} https://db3:2379/v3/kv/range'
    local node root='--cert client-root.pem --key client-root.key'
    must 'cat client-kubernetes.* >first.pem; skein setup renew; cat client-kubernetes.* >second.pem'
    must "$get --cert first.pem && skein setup revoke kubernetes"
    must 'skein backup restore --yes'
    must "$get $root" && printed aGVsbG8=
    ! session "$get --cert first.pem || $get --cert second.pem" || fail "a revoked certificate works"
    for node in 1 2; do
        must "ssh root@db$node 'systemctl stop skein-etcd@$node && rm -r /var/lib/skein-etcd/$node'"
    done
    must 'skein snapshot save rescue.snap --stale' && printed 'may lack acknowledged writes'
    must "echo \"NOTE=\\\"Ann's node\\\"\" >>etcd-3.env"
    must 'skein cluster recover --yes' && must "$get $root" && printed aGVsbG8=
    say "ok skein-etcd was restored and recovered, and refuses a revoked client"
}

# guide_by_hand FILE: its commands make a folder without skein setup.
guide_by_hand() {
    must "$(cat "$1")"
    step Connect && printed '^hello$'
    must 'for n in 1 2 3; do echo SKEIN_CLIENTS_MAX=321 >>$n.env; done'
    step Renew && step Renew 2 && step Restart && serves_certificates 7001 ''
    step Add
    must 'skein api get-config --connect db4:7201' && printed '"321"'
    must '. ./admin.sh; test "$(echo $nodes)" = "1 2 3 4"; nodes=4; configure 4; restart_all'
    must 'skein cluster can-stop db1 --wait; skein get greeting --connect db4:7001' && printed '^hello$'
    say "ok a folder that was made by hand works with skein setup, and with its own functions"
}
