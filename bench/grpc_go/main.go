// SPDX-License-Identifier: Apache-2.0

// The peer of `bench/run grpc`: example.Echo/Say on grpc-go with its default settings. A StringValue has
// the same encoding as a Note that holds only its text.
package main

import (
	"context"
	"fmt"
	"log"
	"net"
	"os"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

func say(_ any, _ context.Context, decode func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
	note := new(wrapperspb.StringValue)
	return note, decode(note)
}

func main() {
	listener, err := net.Listen("tcp", "127.0.0.1:"+os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	server := grpc.NewServer()
	server.RegisterService(&grpc.ServiceDesc{
		ServiceName: "example.Echo",
		Methods:     []grpc.MethodDesc{{MethodName: "Say", Handler: say}},
	}, nil)
	fmt.Println("listening on", listener.Addr())
	log.Fatal(server.Serve(listener))
}
