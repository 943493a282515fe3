// SPDX-License-Identifier: Apache-2.0

// The cases of ../runtime.c, with goroutines and quic-go.
package main

import (
	"context"
	"crypto/tls"
	"io"
	"math/rand/v2"
	"net"
	"runtime"
	"sync"
	"time"

	"github.com/quic-go/quic-go"
)

const stepCount, channelCapacity = 100, 16

var (
	background = context.Background()
	piece      = make([]byte, 65536)
)

func repeatSteps(step func(index int)) {
	repeat(size*stepCount, func() {
		together(size, func(index int) {
			for range stepCount {
				step(index)
			}
		})
	})
}

func spawn() {
	repeat(size, func() { together(size, func(int) { runtime.Gosched() }) })
}

func sleepers() {
	repeat(size, func() { together(size, func(int) { time.Sleep(time.Duration(1+rand.IntN(10)) * time.Millisecond) }) })
}

func channels() {
	items := make(chan int, channelCapacity)
	go func() {
		for range items {
		}
	}()
	repeatSteps(func(index int) { items <- index })
}

func mutexes() {
	var mutex sync.Mutex
	repeatSteps(func(int) {
		mutex.Lock()
		runtime.Gosched()
		mutex.Unlock()
	})
}

// Like a shard or a helper, the callee is another thread.
func threadCalls() {
	runtime.GOMAXPROCS(2)
	calls, replies := make(chan int, size), make([]chan bool, size)
	for index := range replies {
		replies[index] = make(chan bool, 1)
	}
	go func() {
		runtime.LockOSThread()
		for index := range calls {
			replies[index] <- true
		}
	}()
	repeatSteps(func(index int) {
		calls <- index
		<-replies[index]
	})
}

func timers() {
	var all []*time.Timer
	for range size {
		all = append(all, time.AfterFunc(time.Hour, runtime.Gosched))
	}
	repeat(size, func() {
		for index, timer := range all {
			timer.Reset(time.Duration(600000+index*997%1000) * time.Millisecond)
		}
	})
}

func idleGoroutines() {
	repeat(size, func() {
		for range size {
			go time.Sleep(time.Hour)
		}
	})
}

func drain(reader io.Reader) {
	for {
		if _, err := reader.Read(piece); err != nil {
			return
		}
	}
}

func answerStreams(conn *quic.Conn) {
	for stream, err := conn.AcceptStream(background); err == nil; stream, err = conn.AcceptStream(background) {
		drain(stream)
		stream.Write(piece[:1])
		stream.Close()
	}
}

// startQuic starts a server, and returns the function that connects to it.
func startQuic() func() *quic.Conn {
	endpoint := func() *quic.Transport { return &quic.Transport{Conn: must(net.ListenPacket("udp", "127.0.0.1:0"))} }
	options := &quic.Config{InitialPacketSize: 1452, MaxIncomingStreams: 1000}
	server := must(endpoint().Listen(&tls.Config{NextProtos: []string{"wide"}, SessionTicketsDisabled: true,
		Certificates: []tls.Certificate{must(tls.LoadX509KeyPair("ecdsa.pem", "ecdsa.key"))}}, options))
	go func() {
		for {
			go answerStreams(must(server.Accept(background)))
		}
	}()
	client, config := endpoint(), trusting("ecdsa", "wide")
	return func() *quic.Conn { return must(client.Dial(background, server.Addr(), config, options)) }
}

func useStream(conn *quic.Conn) {
	stream := must(conn.OpenStreamSync(background))
	for left := size; left > 0; {
		left -= must(stream.Write(piece[:min(left, len(piece))]))
	}
	check(stream.Close())
	drain(stream)
}

func quicStreams() {
	conn := startQuic()()
	repeat(1, func() { useStream(conn) })
}

func quicHandshakes() {
	connect := startQuic()
	repeat(1, func() {
		conn := connect()
		useStream(conn)
		check(conn.CloseWithError(0, ""))
	})
}
