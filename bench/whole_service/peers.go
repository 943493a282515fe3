// SPDX-License-Identifier: Apache-2.0

// The loads of load.c for the peers: jobs for NATS JetStream, and changes for etcd's watchers.
// That file describes the loads, the arguments and the output. The load "batches" is "jobs" in the
// way that NATS recommends for throughput: with few connections, and workers that fetch ahead.
// In "export" and "bulk-export", a new consumer reads a stream that has so many RECORDS.
//
//	peers jobs|batches|feed NAME MILLISECONDS CLIENTS PID PID PID PORT PORT PORT
//	peers export|bulk-export NAME MILLISECONDS RECORDS PID PID PID PORT PORT PORT
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

const (
	nodeCount, followerCount, payloadBytes = 3, 1000, 256
	batchCount                             = 500
	settling, patience                     = 200 * time.Millisecond, time.Minute
)

var (
	name        string
	duration    time.Duration
	clientCount int
	pids, ports []string
	watchdog    *time.Timer
	background  = context.Background()
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](result T, err error) T {
	check(err)
	return result
}

func require(holds bool, what string) {
	if !holds {
		log.Fatal(what)
	}
}

func address(client int) string { return "127.0.0.1:" + ports[client%nodeCount] }

func cpuSeconds(pids ...string) (sum float64) {
	for _, pid := range pids {
		var now unix.Timespec
		clock := ^int32(must(strconv.Atoi(pid)))<<3 | 2 // as clock_getcpuclockid makes it
		check(unix.ClockGettime(clock, &now))
		sum += float64(now.Nano()) / 1e9
	}
	return sum
}

func measure(load func(until time.Time) int) {
	time.Sleep(settling)
	self := strconv.Itoa(os.Getpid())
	servers, own, began := cpuSeconds(pids...), cpuSeconds(self), time.Now()
	count := load(began.Add(duration))
	seconds, own := time.Since(began).Seconds(), cpuSeconds(self)-own
	time.Sleep(settling)
	fmt.Println(count, seconds, cpuSeconds(pids...)-servers, own)
}

func eachClient(work func(client int)) {
	var running sync.WaitGroup
	for client := range clientCount {
		running.Go(func() { work(client) })
	}
	running.Wait()
}

// ---- jobs ----

func connect(client int) jetstream.JetStream {
	return must(jetstream.New(must(nats.Connect(address(client))), jetstream.WithDefaultTimeout(patience)))
}

// The first attempts fail until the servers have elected a leader.
func createStream(js jetstream.JetStream, retention jetstream.RetentionPolicy) {
	stream := jetstream.StreamConfig{Name: name, Subjects: []string{name}, Retention: retention,
		Storage: jetstream.FileStorage, Replicas: nodeCount}
	for began := time.Now(); ; time.Sleep(settling) {
		attempt, cancel := context.WithTimeout(background, 2*time.Second)
		_, err := js.CreateStream(attempt, stream)
		cancel()
		if err == nil {
			break
		}
		if time.Since(began) > patience {
			log.Fatal(err)
		}
	}
}

func createConsumer(js jetstream.JetStream, config jetstream.ConsumerConfig) jetstream.Consumer {
	consumer := must(js.CreateConsumer(background, name, config))
	require(len(consumer.CachedInfo().Cluster.Replicas) == nodeCount-1, "the consumer is not replicated")
	return consumer
}

type completion func(header nats.Header, data []byte)

// A worker asks for its next job together with each acknowledgement, as Skein's does.
func workSingly(js jetstream.JetStream, complete completion) {
	connection, next := js.Conn(), "$JS.API.CONSUMER.MSG.NEXT."+name+".workers"
	jobs, receipts := must(connection.SubscribeSync(nats.NewInbox())), must(connection.SubscribeSync(nats.NewInbox()))
	check(connection.PublishRequest(next, jobs.Subject, nil))
	for {
		job := must(jobs.NextMsg(time.Hour))
		check(connection.PublishRequest(job.Reply, receipts.Subject, nil))
		check(connection.PublishRequest(next, jobs.Subject, nil))
		must(receipts.NextMsg(patience))
		complete(job.Header, job.Data)
	}
}

// Consume fetches up to 500 jobs ahead, and Ack does not wait for an answer.
func workInBatches(js jetstream.JetStream, complete completion) {
	must(must(js.Consumer(background, name, "workers")).Consume(func(job jetstream.Msg) {
		check(job.Ack())
		complete(job.Headers(), job.Data())
	}))
}

// The clients share `connectionCount` connections, and there are as many workers as connections.
func jobs(connectionCount int, work func(jetstream.JetStream, completion)) {
	var open sync.Map // the ids of the jobs that are not complete
	var pending sync.WaitGroup
	var count atomic.Int64
	submitters := make([]jetstream.JetStream, connectionCount)
	for index := range submitters {
		submitters[index] = connect(index)
	}
	createStream(submitters[0], jetstream.WorkQueuePolicy)
	consumer := createConsumer(submitters[0],
		jetstream.ConsumerConfig{Durable: "workers", AckPolicy: jetstream.AckExplicitPolicy})
	for index := range connectionCount {
		go work(connect(index), func(header nats.Header, data []byte) {
			require(len(data) == payloadBytes, "a job lacks its payload")
			if _, wasOpen := open.LoadAndDelete(header.Get(jetstream.MsgIDHeader)); wasOpen {
				pending.Done()
			}
		})
	}
	payload := []byte(strings.Repeat("p", payloadBytes))
	measure(func(until time.Time) int {
		eachClient(func(client int) {
			for time.Now().Before(until) {
				id := strconv.FormatInt(count.Add(1), 10)
				open.Store(id, nil)
				pending.Add(1)
				must(submitters[client%connectionCount].Publish(background, name, payload, jetstream.WithMsgID(id)))
			}
		})
		pending.Wait()
		for must(consumer.Info(background)).NumAckPending > 0 {
			time.Sleep(time.Millisecond)
		}
		return int(count.Load())
	})
	// Work that the servers have put off must not fall into the next turn.
	for must(submitters[0].Stream(background, name)).CachedInfo().State.Msgs > 0 {
		time.Sleep(settling)
	}
}

// ---- exports ----

// Only the first turn fills the stream, which keeps its records.
func fill(js jetstream.JetStream, recordCount int) {
	createStream(js, jetstream.LimitsPolicy)
	payload := []byte(strings.Repeat("p", payloadBytes))
	for left := recordCount - int(must(js.Stream(background, name)).CachedInfo().State.Msgs); left > 0; left -= batchCount {
		for range min(left, batchCount) {
			must(js.PublishAsync(name, payload))
		}
		<-js.PublishAsyncComplete()
		watchdog.Reset(2 * patience)
	}
}

func export(policy jetstream.AckPolicy, ackInterval int) {
	js, recordCount := connect(0), clientCount
	fill(js, recordCount)
	consumer := createConsumer(js, jetstream.ConsumerConfig{Durable: "export", AckPolicy: policy, MaxAckPending: -1})
	measure(func(time.Time) int {
		count, done := 0, make(chan bool)
		defer must(consumer.Consume(func(record jetstream.Msg) {
			require(len(record.Data()) == payloadBytes, "a record lacks its payload")
			if count++; count%ackInterval == 0 || count == recordCount {
				check(record.Ack())
			}
			if count == recordCount {
				close(done)
			}
		}, jetstream.PullMaxMessages(batchCount))).Stop()
		<-done
		for must(consumer.Info(background)).NumAckPending > 0 {
			time.Sleep(time.Millisecond)
		}
		return recordCount
	})
	check(js.DeleteConsumer(background, name, "export"))
}

// ---- changes ----

func dial(client int) *grpc.ClientConn {
	return must(grpc.NewClient(address(client), grpc.WithTransportCredentials(insecure.NewCredentials())))
}

func watch(follower int, pending *sync.WaitGroup) {
	stream := must(pb.NewWatchClient(dial(follower)).Watch(background))
	check(stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
		CreateRequest: &pb.WatchCreateRequest{Key: []byte(name + "/"), RangeEnd: []byte(name + "0")}}}))
	revision := must(stream.Recv()).Header.Revision
	go func() {
		for {
			events := must(stream.Recv()).Events
			for _, event := range events {
				revision++
				require(event.Kv.ModRevision == revision, "a change is missing or repeated")
			}
			pending.Add(-len(events))
		}
	}()
}

func feed() {
	var pending sync.WaitGroup
	var count atomic.Int64
	writers := make([]pb.KVClient, max(clientCount, nodeCount))
	for client := range writers {
		writers[client] = pb.NewKVClient(dial(client))
		// This connects, and brings each node up to date before the watches begin.
		must(writers[client].Range(background, &pb.RangeRequest{Key: []byte(name)}))
	}
	for follower := range followerCount {
		watch(follower, &pending)
	}
	measure(func(until time.Time) int {
		for time.Now().Before(until) {
			pending.Add(clientCount * followerCount)
			eachClient(func(client int) {
				// These are the key and the record that examples/jobs emits for a new job.
				id := count.Add(1)
				must(writers[client].Put(background, &pb.PutRequest{
					Key: fmt.Appendf(nil, "%s/%d/", name, id),
					Value: fmt.Appendf(nil, `{"queue":"%s","id":"%d","state":"ready","attempt":0,"progress":0,"serial":%d}`,
						name, id, id)}))
			})
			pending.Wait()
		}
		return int(count.Load()) * followerCount
	})
}

func main() {
	loads := map[string]func(){
		"jobs":        func() { jobs(clientCount, workSingly) },
		"batches":     func() { jobs(nodeCount, workInBatches) },
		"feed":        feed,
		"export":      func() { export(jetstream.AckExplicitPolicy, 1) },
		"bulk-export": func() { export(jetstream.AckAllPolicy, batchCount) },
	}
	require(len(os.Args) == 5+2*nodeCount && loads[os.Args[1]] != nil,
		"usage: peers LOAD NAME MILLISECONDS COUNT PID PID PID PORT PORT PORT")
	name, duration = os.Args[2], time.Duration(must(strconv.Atoi(os.Args[3])))*time.Millisecond
	clientCount, pids, ports = must(strconv.Atoi(os.Args[4])), os.Args[5:5+nodeCount], os.Args[5+nodeCount:]
	debug.SetGCPercent(400)
	watchdog = time.AfterFunc(duration+2*patience, func() { log.Fatal("a job or a change has not arrived") })
	loads[os.Args[1]]()
}
