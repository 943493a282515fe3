// SPDX-License-Identifier: Apache-2.0

// etcdctl 3.7. Distributions have older versions, and "go install" refuses its module.
package main

import "go.etcd.io/etcd/etcdctl/v3/ctlv3"

func main() { ctlv3.MustStart() }
