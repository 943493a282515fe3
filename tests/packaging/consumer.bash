# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
# Sourced by the tests that use Skein as another project would.
# shellcheck source=tests/harness/nodes.bash
. "${BASH_SOURCE%/*}/../harness/nodes.bash"

# install_from BUILD: installs below the test's folder, and sets `prefix` and the search paths.
install_from() {
    meson install -C "$1" --no-rebuild --quiet --destdir "$dir/root" || exit 1
    prefix=$(find "$dir/root" -path '*/bin/skein')
    prefix=${prefix%/bin/skein}
    PKG_CONFIG_PATH=$(find "$dir/root" -name pkgconfig)
    export PKG_CONFIG_PATH LD_LIBRARY_PATH=${PKG_CONFIG_PATH%/*}
    sed -i "s|^prefix=.*|prefix=$prefix|" "$PKG_CONFIG_PATH"/*.pc
}

# counter_says NODE COMMAND REPLY
counter_says() {
    [ "$(exec 3<>"/dev/tcp/127.0.0.1/$((base + $1))" && echo "$2" >&3 && timeout 30 head -n 1 <&3)" = "$3" ]
}

# check_counter PROGRAM: three processes of examples/07_counter.c replicate a write.
check_counter() {
    local node
    [ -x "$1" ] || { fault "$1 was not built"; return; }
    for node in 1 2 3; do
        "$1" "$node" "$(peers_of 1 2 3)" "$dir/counter-$node" $((base + node)) 2>>"$dir/counter.log" &
        pid[$node]=$!
    done
    within 60 counter_says 1 get 0 || fault "$1 does not serve: $(tail -n 3 "$dir/counter.log")"
    # The outcome of a write may be unknown after an election, so only its effect is checked.
    within 60 counter_adds || fault "$1 does not replicate: $(tail -n 3 "$dir/counter.log")"
    for node in 1 2 3; do kill_node "$node"; done
    rm -rf "$dir"/counter-?
}

counter_adds() {
    ! counter_says 2 get 0 || counter_says 2 'add 5' 5
    counter_says 3 get 5
}
