#!/bin/sh -e
# SPDX-License-Identifier: Apache-2.0
# In the virtual machine, at each boot: db1 to db4 are network namespaces on one bridge.
ip link add lan up type bridge
ip address add 10.9.0.1/24 dev lan
for n in 1 2 3 4; do
    ip netns add db$n
    ip link add to$n master lan up type veth peer name eth netns db$n
    printf 'address add 10.9.0.1%s/24 dev eth\nlink set eth up\nlink set lo up\n' $n | ip -n db$n -batch -
done
