// SPDX-License-Identifier: Apache-2.0

// The load of bench/suite/etcd_api.py. It checks every response, and prints a count and its seconds.
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"log"
	"math"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

const connectionCount, watcherCount, pageCount, fillCount = 50, 1000, 500, 10

var (
	endpoints = flag.String("endpoints", "", "HOST:PORT,...")
	clients   = flag.Int("clients", 50, "requests in flight")
	keys      = flag.Int("keys", 10000, "how many keys there are")
	size      = flag.Int("size", 256, "bytes of a value")
	duration  = flag.Duration("duration", time.Second, "of put, update, range and watch")

	ctx         = context.Background()
	connections []*grpc.ClientConn
	value       []byte
	done        atomic.Int64
	began       time.Time
	first, end  = []byte("/registry/objects/"), []byte("/registry/objects0")
)

func must[T any](result T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return result
}

func require(holds bool, what string) {
	if !holds {
		log.Fatal(what)
	}
}

func key(n int) []byte { return fmt.Appendf(nil, "%s%08d", first, n) }

func putOp(n int) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key(n), Value: value}}}
}

func eachClient(work func(client int, kv pb.KVClient)) {
	var running sync.WaitGroup
	began = time.Now()
	for client := range *clients {
		running.Go(func() { work(client, pb.NewKVClient(connections[client%connectionCount])) })
	}
	running.Wait()
}

func repeat(request func(client int, kv pb.KVClient)) {
	eachClient(func(client int, kv pb.KVClient) {
		for ; time.Since(began) < *duration; done.Add(1) {
			request(client, kv)
		}
	})
}

func fill(client int, kv pb.KVClient) {
	for n := client * fillCount; n < *keys; n += *clients * fillCount {
		var txn pb.TxnRequest
		for i := n; i < min(n+fillCount, *keys); i++ {
			txn.Success = append(txn.Success, putOp(i))
		}
		done.Add(int64(len(must(kv.Txn(ctx, &txn)).Responses)))
	}
}

func put(_ int, kv pb.KVClient) {
	must(kv.Put(ctx, &pb.PutRequest{Key: key(rand.N(*keys)), Value: value}))
}

func get(_ int, kv pb.KVClient) {
	pairs := must(kv.Range(ctx, &pb.RangeRequest{Key: key(rand.N(*keys))})).Kvs
	require(len(pairs) == 1 && len(pairs[0].Value) == *size, "a key is missing")
}

// Each client updates an object of its own, with the transaction that Kubernetes sends.
func update() {
	pairs := must(pb.NewKVClient(connections[0]).Range(ctx, &pb.RangeRequest{Key: first, RangeEnd: key(*clients)})).Kvs
	repeat(func(client int, kv pb.KVClient) {
		pair := pairs[client]
		response := must(kv.Txn(ctx, &pb.TxnRequest{
			Compare: []*pb.Compare{{Key: pair.Key, Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: pair.ModRevision}}},
			Success: []*pb.RequestOp{putOp(client)},
			Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: pair.Key}}}},
		}))
		require(response.Succeeded, "an update had a conflict")
		pair.ModRevision = response.Header.Revision
	})
}

func list(_ int, kv pb.KVClient) {
	request, count := &pb.RangeRequest{Key: first, RangeEnd: end, Limit: pageCount}, 0
	for more := true; more; {
		page := must(kv.Range(ctx, request))
		count, more = count+len(page.Kvs), page.More
		request.Key, request.Revision = append(page.Kvs[len(page.Kvs)-1].Key, 0), page.Header.Revision
	}
	require(count == *keys, "a list is incomplete")
	done.Add(int64(count))
}

// An eventCodec only checks the events' revisions. Decoding them would cost more than serving them.
type eventCodec struct{}

func (eventCodec) Name() string { return "proto" }

func (eventCodec) Marshal(message any) (mem.BufferSlice, error) {
	data, err := proto.Marshal(message.(proto.Message))
	return mem.BufferSlice{mem.SliceBuffer(data)}, err
}

// find returns the first such field, without its tag and length, and what follows it.
func find(message []byte, wanted protowire.Number) (field, rest []byte) {
	for len(message) > 0 {
		number, kind, start := protowire.ConsumeTag(message)
		stop := start + protowire.ConsumeFieldValue(number, kind, message[start:])
		field, message = message[start:stop], message[stop:]
		if number == wanted {
			if kind == protowire.BytesType {
				field, _ = protowire.ConsumeBytes(field)
			}
			return field, message
		}
	}
	return nil, nil
}

func (eventCodec) Unmarshal(data mem.BufferSlice, target any) error {
	const eventsField, pairField, revisionField = 11, 2, 3
	seen, buffer := target.(*atomic.Int64), data.MaterializeToBuffer(mem.DefaultBufferPool())
	defer buffer.Free()
	for event, rest := find(buffer.ReadOnlyData(), eventsField); event != nil; event, rest = find(rest, eventsField) {
		pair, _ := find(event, pairField)
		field, _ := find(pair, revisionField)
		revision, _ := protowire.ConsumeVarint(field)
		require(int64(revision) == seen.Add(1), "an event is missing or repeated")
	}
	return nil
}

// The time ends when every watcher has every event.
func watch(revision int64) {
	var seen [watcherCount]atomic.Int64
	for n := range seen {
		seen[n].Store(revision)
		stream := must(pb.NewWatchClient(connections[n%connectionCount]).Watch(ctx, grpc.ForceCodecV2(eventCodec{})))
		must(0, stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
			CreateRequest: &pb.WatchCreateRequest{Key: first, RangeEnd: end}}}))
		must(0, stream.RecvMsg(&seen[n]))
		go func() {
			for {
				must(0, stream.RecvMsg(&seen[n]))
			}
		}()
	}
	repeat(put)
	for n := range seen {
		for seen[n].Load() < revision+done.Load() {
			time.Sleep(time.Millisecond)
		}
	}
	done.Store(done.Load() * watcherCount)
}

const resumeCount, busyCount, txnCount = 10000, 100000, 125

func quietKey(n int) []byte { return fmt.Appendf(nil, "/quiet/%05d/", n) }

// history writes a marker, then many changes of other keys, and then one of each quiet key.
func history() {
	kv := pb.NewKVClient(connections[0])
	began = time.Now()
	must(kv.Put(ctx, &pb.PutRequest{Key: []byte("/marker")}))
	for n := 0; n < *keys*(busyCount+resumeCount)/resumeCount; {
		var txn pb.TxnRequest
		for i := 0; i < txnCount; i, n = i+1, n+1 {
			name := key(i)
			if quiet := n - *keys*busyCount/resumeCount; quiet >= 0 {
				name = quietKey(quiet)
			}
			txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: name}}})
		}
		done.Add(int64(len(must(kv.Txn(ctx, &txn)).Responses)))
	}
	for _, connection := range connections {
		must(pb.NewKVClient(connection).Range(ctx, &pb.RangeRequest{Key: first}))
	}
}

// Each watch is of a quiet key, or of the prefix that it is, and resumes soon after the marker.
func resume() {
	marker := must(pb.NewKVClient(connections[0]).Range(ctx, &pb.RangeRequest{Key: []byte("/marker")})).Kvs[0].ModRevision
	eachClient(func(client int, _ pb.KVClient) {
		stream, count := must(pb.NewWatchClient(connections[client%connectionCount]).Watch(ctx)), 0
		for n := client; n < *keys; n, count = n+*clients, count+1 {
			request := &pb.WatchCreateRequest{Key: quietKey(n), StartRevision: marker + int64(n%8), WatchId: int64(n + 1)}
			if n%2 == 1 {
				request.RangeEnd = append(quietKey(n), 0xff)
			}
			must(0, stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: request}}))
		}
		for count > 0 {
			response := must(stream.Recv())
			require(!response.Canceled, "a watch was cancelled")
			for _, event := range response.Events {
				require(string(event.Kv.Key) == string(quietKey(int(response.WatchId-1))), "an event is of another key")
				done.Add(1)
				count--
			}
		}
	})
}

// idle opens a stream for each quiet key, prints a line, and keeps the streams until its input ends.
func idle() {
	eachClient(func(client int, _ pb.KVClient) {
		for n := client; n < *keys; n += *clients {
			stream := must(pb.NewWatchClient(connections[client%connectionCount]).Watch(ctx))
			must(0, stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
				CreateRequest: &pb.WatchCreateRequest{Key: quietKey(n)}}}))
			require(!must(stream.Recv()).Canceled, "a watch was refused")
			done.Add(1)
		}
	})
	fmt.Println("watching")
	must(io.Copy(io.Discard, os.Stdin))
}

func main() {
	flag.Parse()
	debug.SetGCPercent(800)
	value = make([]byte, *size)
	for i := range value {
		value[i] = byte(rand.Int())
	}
	var revision int64
	for n, addresses := 0, strings.Split(*endpoints, ","); n < connectionCount; n++ {
		connections = append(connections, must(grpc.NewClient(addresses[n%len(addresses)],
			grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32)))))
		revision = must(pb.NewKVClient(connections[n]).Range(ctx, &pb.RangeRequest{Key: first})).Header.Revision
	}
	switch flag.Arg(0) {
	case "fill":
		eachClient(fill)
	case "list":
		eachClient(list)
	case "put":
		repeat(put)
	case "range":
		repeat(get)
	case "update":
		update()
	case "watch":
		watch(revision)
	case "history":
		history()
	case "resume":
		resume()
	case "idle":
		idle()
	default:
		log.Fatal("usage: load [FLAG...] fill|list|put|range|update|watch|history|resume|idle")
	}
	fmt.Println(done.Load(), time.Since(began).Seconds())
}
