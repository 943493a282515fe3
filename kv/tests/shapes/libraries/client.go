// SPDX-License-Identifier: Apache-2.0
// client WAY PORT...: for each line of input, writes two keys and prints "ok" or the error.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"

	"github.com/redis/go-redis/v9"
)

func main() {
	var options redis.UniversalOptions
	for _, port := range os.Args[2:] {
		options.Addrs = append(options.Addrs, "127.0.0.1:"+port)
	}
	if os.Args[1] == "sentinel" {
		options.MasterName = "mymaster"
	}
	client := redis.NewUniversalClient(&options)
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		if err := client.MSet(context.Background(), "a", 1, "b", 1).Err(); err != nil {
			fmt.Println(err)
		} else {
			fmt.Println("ok")
		}
	}
}
