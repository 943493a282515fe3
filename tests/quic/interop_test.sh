#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
# Goal: quic_echo works with iroh (raw keys) and aioquic (X.509), as client and as server.
# iroh's port mapper cannot be switched off, so everything runs with nothing but loopback.
#
#   tests/quic/interop_test.sh QUIC_ECHO
set -u
PATH=$PATH:/usr/sbin:/sbin
here=$(realpath "$(dirname "$0")")
# shellcheck source=tests/quic/common.bash
. "$here/common.bash"

if ! bin=$("$here/../../tools/python-env" iroh==1.2.0 aioquic==1.9.3); then
    echo "SKIP: cannot install iroh and aioquic with pip"
    exit 77
fi
enter_namespace "$0" "$@"
echo=$(realpath "$1")
enter_scratch
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost \
    -keyout key.pem -out cert.pem >openssl.log 2>&1 || fail openssl

iroh=("$bin/python" "$here/iroh_peer.py")
aioquic=("$bin/python" "$here/aioquic_peer.py")

serve()
{
    rm -f server.log
    "$@" >server.log 2>&1 &
    server=$!
    await server.log '^(self|ready)'
    key=$(sed -n 's/^self //p' server.log)
}

dial()
{
    "$@" >client.log 2>&1 || fail "$*"
    wait "$server" || fail "the server of $*"
}

serve "$echo" server 4000 echo/1
dial "${iroh[@]}" client 4000 echo/1 "$key"
expect client.log "^ECHO OK b'hello from iroh'"
expect server.log "^peer $(sed -n 's/^self //p' client.log)"
echo "iroh to Skein: $(tail -n 1 server.log)"

serve "${iroh[@]}" server 4010 echo/1
dial "$echo" client 4010 echo/1 "$key"
expect client.log '^received hello$'
expect server.log "^peer $(sed -n 's/^self //p' client.log)"
echo "Skein to iroh: $(tail -n 1 client.log)"

serve "$echo" server 4020 echo/1 x509
dial "${aioquic[@]}" client 4020 echo/1
expect client.log "^aioquic got b'hello from aioquic'"
echo "aioquic to Skein: $(tail -n 1 server.log)"

serve "${aioquic[@]}" server 4030 echo/1
dial "$echo" client 4030 echo/1 x509
expect client.log '^received hello$'
echo "Skein to aioquic: $(tail -n 1 client.log)"
