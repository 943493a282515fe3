// SPDX-License-Identifier: Apache-2.0
// One INCR with go-redis.   incr HOST PORT single|cluster default|safe
package main

import (
	"context"
	"fmt"
	"os"

	"github.com/redis/go-redis/v9"
)

func main() {
	addr, retries := os.Args[1]+":"+os.Args[2], 0
	if os.Args[4] == "safe" {
		retries = -1
	}
	var client redis.UniversalClient = redis.NewClient(&redis.Options{Addr: addr, MaxRetries: retries})
	if os.Args[3] == "cluster" {
		client = redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{addr}, MaxRedirects: retries})
	}
	if value, err := client.Incr(context.Background(), "counter").Result(); err != nil {
		fmt.Println("failed:", err)
	} else {
		fmt.Println(value)
	}
}
