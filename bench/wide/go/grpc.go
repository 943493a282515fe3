// SPDX-License-Identifier: Apache-2.0

// The gRPC service of ../web.c on grpc-go, and its loads. Their first word is the server's address.
package main

import (
	"context"
	"encoding/binary"
	"io"
	"log"
	"net"
	"os"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/mem"
)

const messageBytesMax = 1 << 30

// Like skein_rpc_bytes_codec, this copies nothing. A message that is received into nil is dropped.
type bytesCodec struct{}

func (bytesCodec) Name() string { return "proto" }

func (bytesCodec) Marshal(message any) (mem.BufferSlice, error) {
	return message.(mem.BufferSlice), nil
}

func (bytesCodec) Unmarshal(data mem.BufferSlice, target any) error {
	if target != nil {
		data.Ref()
		*target.(*mem.BufferSlice) = data
	}
	return nil
}

func messageOf(data []byte) mem.BufferSlice { return mem.BufferSlice{mem.SliceBuffer(data)} }

func serveGrpc(address string) {
	echo := func(_ any, stream grpc.ServerStream) error {
		for message := (mem.BufferSlice{}); stream.RecvMsg(&message) == nil; {
			stream.SendMsg(message)
		}
		return nil
	}
	drain := func(_ any, stream grpc.ServerStream) error {
		for stream.RecvMsg(nil) == nil {
		}
		return stream.SendMsg(messageOf(nil))
	}
	unary := func(_ any, _ context.Context, receive func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
		var message mem.BufferSlice
		err := receive(&message)
		return message, err
	}
	server := grpc.NewServer(grpc.ForceServerCodecV2(bytesCodec{}), grpc.MaxRecvMsgSize(messageBytesMax))
	server.RegisterService(&grpc.ServiceDesc{ServiceName: "wide.Bytes",
		Methods: []grpc.MethodDesc{{MethodName: "Echo", Handler: unary}},
		Streams: []grpc.StreamDesc{{StreamName: "Chat", Handler: echo, ClientStreams: true, ServerStreams: true},
			{StreamName: "Drain", Handler: drain, ClientStreams: true}}}, nil)
	check(server.Serve(must(net.Listen("tcp", address))))
}

func dialGrpc() *grpc.ClientConn {
	return must(grpc.NewClient("passthrough:///"+words[0], grpc.WithNoProxy(), grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.ForceCodecV2(bytesCodec{}), grpc.MaxCallRecvMsgSize(messageBytesMax))))
}

func grpcEchoes() {
	conn, message := dialGrpc(), messageOf(make([]byte, size))
	repeat(1, func() { check(conn.Invoke(background, "/wide.Bytes/Echo", message, nil)) })
}

// The second word is the method. A stream carries about 8 MB, in at most 4,000 messages.
func grpcStreams() {
	conn, message, count := dialGrpc(), messageOf(make([]byte, size)), min(4000, 8_000_000/size)
	repeat(count, func() {
		stream := must(conn.NewStream(background, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, "/wide.Bytes/"+words[1]))
		go func() {
			for range count {
				check(stream.SendMsg(message))
			}
			check(stream.CloseSend())
		}()
		for err := error(nil); err != io.EOF; err = stream.RecvMsg(nil) {
			check(err)
		}
	})
}

// The other words are a method, and a file of requests, each of which follows its length as a varint.
// An operation makes them all, and counts as SIZE units.
func grpcRequests() {
	conn, requests := dialGrpc(), must(os.ReadFile(words[2]))
	repeat(size, func() {
		for rest := requests; len(rest) > 0; {
			length, start := binary.Uvarint(rest)
			if start <= 0 {
				log.Panic("the file of requests is malformed")
			}
			check(conn.Invoke(background, words[1], messageOf(rest[start:][:length]), nil))
			rest = rest[start:][length:]
		}
	})
}
