// SPDX-License-Identifier: Apache-2.0

// A client of members_test.py: etcd's own library with auto-sync, which writes, reads, watches and
// renews a lease. For each line of input it prints, as JSON, what has happened so far.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"slices"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const writerCount, patience = 4, time.Minute

var (
	mutex  sync.Mutex
	report struct {
		Writes, Events int
		Errors         []string
		Endpoints      []string
	}
)

func update(change func()) {
	mutex.Lock()
	defer mutex.Unlock()
	change()
}

func fail(what string, cause any) {
	update(func() { report.Errors = append(report.Errors, fmt.Sprint(what, ": ", cause)) })
}

func write(client *clientv3.Client, key string, lease clientv3.LeaseID) {
	for n := 0; ; n++ {
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		value := fmt.Sprint(n)
		if _, err := client.Put(ctx, key, value, clientv3.WithLease(lease)); err != nil {
			fail("put", err)
		} else if got, err := client.Get(ctx, key); err != nil {
			fail("get", err)
		} else if len(got.Kvs) != 1 || string(got.Kvs[0].Value) != value {
			fail("get", got.Kvs)
		} else {
			update(func() { report.Writes++ })
		}
		cancel()
		time.Sleep(15 * time.Millisecond)
	}
}

// Nobody else writes, so the events have consecutive revisions.
func watch(client *clientv3.Client, revision int64) {
	for response := range client.Watch(context.Background(), "", clientv3.WithPrefix(), clientv3.WithRev(revision+1)) {
		for _, event := range response.Events {
			if revision++; event.Kv.ModRevision != revision {
				fail("watch", event)
			}
			update(func() { report.Events++ })
		}
	}
	fail("watch", "it has ended")
}

func main() {
	client, err := clientv3.New(clientv3.Config{Endpoints: os.Args[1:], AutoSyncInterval: 300 * time.Millisecond, Logger: zap.NewNop()})
	if err != nil {
		log.Fatal(err)
	}
	lease, err := client.Grant(context.Background(), 10)
	if err != nil {
		log.Fatal(err)
	}
	renewals, err := client.KeepAlive(context.Background(), lease.ID)
	if err != nil {
		log.Fatal(err)
	}
	go func() {
		for range renewals {
		}
		fail("lease", "it is no longer renewed")
	}()
	go watch(client, lease.Revision)
	for n := range writerCount {
		go write(client, fmt.Sprint("key", n), lease.ID)
	}
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		update(func() {
			report.Endpoints = slices.Sorted(slices.Values(client.Endpoints()))
			json.NewEncoder(os.Stdout).Encode(report)
		})
	}
}
