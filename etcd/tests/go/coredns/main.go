// SPDX-License-Identifier: Apache-2.0

// CoreDNS with only the plugins that the test needs.
package main

import (
	"github.com/coredns/coredns/coremain"
	_ "github.com/coredns/coredns/plugin/bind"
	_ "github.com/coredns/coredns/plugin/etcd"
)

func main() { coremain.Run() }
