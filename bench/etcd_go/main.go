// SPDX-License-Identifier: Apache-2.0

// The etcd server, for bench/run. Distributions package old versions, and etcd's own command
// cannot be built with "go install".
package main

import (
	"os"

	"go.etcd.io/etcd/server/v3/etcdmain"
)

func main() {
	etcdmain.Main(os.Args)
}
