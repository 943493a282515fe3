// SPDX-License-Identifier: Apache-2.0

// The routes of ../web.c that nginx lacks, on net/http and gws, and the loads that h2load cannot
// make. The first word of a load is the server's address, and the second is its kind.
package main

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/lxzan/gws"
)

const clientCount = 8

// socket handles the WebSocket messages of either end.
type socket struct {
	gws.BuiltinEventHandler
	handle func(*gws.Conn, *gws.Message)
}

func (s *socket) OnMessage(conn *gws.Conn, message *gws.Message) {
	s.handle(conn, message)
	message.Close()
}

func upgrading(handle func(*gws.Conn, *gws.Message), opened func(*gws.Conn)) http.HandlerFunc {
	upgrader := gws.NewUpgrader(&socket{handle: handle}, &gws.ServerOption{CheckUtf8Enabled: true,
		PermessageDeflate: gws.PermessageDeflate{Enabled: true, PoolSize: 1}})
	return func(w http.ResponseWriter, r *http.Request) {
		conn := must(upgrader.Upgrade(w, r))
		opened(conn)
		go conn.ReadLoop() // so that net/http can free the request's buffers
	}
}

func wholeBody(r *http.Request) []byte {
	body := make([]byte, r.ContentLength)
	must(io.ReadFull(r.Body, body))
	return body
}

func readForm(r *http.Request) {
	form := must(r.MultipartReader())
	for part, err := form.NextPart(); err == nil; part, err = form.NextPart() {
		drain(part)
	}
}

func serveWeb(address string, kind []string) {
	for path, read := range map[string]func(*http.Request){
		"/pieces": func(r *http.Request) { drain(r.Body) },
		"/whole":  func(r *http.Request) { wholeBody(r) },
		"/json":   func(r *http.Request) { json.Valid(wholeBody(r)) },
		"/form":   readForm,
	} {
		http.HandleFunc(path, func(w http.ResponseWriter, r *http.Request) {
			read(r)
			io.WriteString(w, "hello")
		})
	}
	http.Handle("/echo", upgrading(func(conn *gws.Conn, message *gws.Message) {
		conn.WriteMessage(message.Opcode, message.Bytes())
	}, func(*gws.Conn) {}))
	var members sync.Map
	http.Handle("/room", upgrading(func(_ *gws.Conn, message *gws.Message) {
		broadcaster := gws.NewBroadcaster(message.Opcode, slices.Clone(message.Bytes()))
		for member := range members.Range {
			broadcaster.Broadcast(member.(*gws.Conn))
		}
		broadcaster.Close()
	}, func(conn *gws.Conn) { members.Store(conn, nil) }))
	if len(kind) > 0 {
		check(http.ListenAndServeTLS(address, kind[0]+".pem", kind[0]+".key", nil))
	}
	check(http.ListenAndServe(address, nil))
}

// greeter returns a function that connects and makes one request. The kind is "plain", that of a
// certificate, or "resumed".
func greeter(kind string) func() net.Conn {
	var config *tls.Config
	if kind == "resumed" {
		config = trusting("ecdsa", "http/1.1")
		config.ClientSessionCache = tls.NewLRUClientSessionCache(1)
	} else if kind != "plain" {
		config = trusting(kind, "http/1.1")
	}
	greet := func() net.Conn {
		conn := must(net.Dial("tcp", words[0]))
		if config != nil {
			conn = tls.Client(conn, config)
		}
		must(io.WriteString(conn, "GET /hello HTTP/1.1\r\nHost: localhost\r\n\r\n"))
		must(io.ReadAll(must(http.ReadResponse(bufio.NewReader(conn), nil)).Body))
		return conn
	}
	greet().Close()
	if kind == "resumed" && !greet().(*tls.Conn).ConnectionState().DidResume {
		log.Panic("the server has not resumed the session")
	}
	return greet
}

func connections() {
	greet := greeter(words[1])
	repeat(clientCount, func() { together(clientCount, func(int) { greet().Close() }) })
}

var unanswered sync.WaitGroup

func openSocket(path string) *gws.Conn {
	conn, _, err := gws.NewClient(&socket{handle: func(*gws.Conn, *gws.Message) { unanswered.Done() }},
		&gws.ClientOption{Addr: "ws://" + words[0] + path, PermessageDeflate: gws.PermessageDeflate{Enabled: words[1] == "deflated"}})
	check(err)
	go conn.ReadLoop()
	return conn
}

// Each connection is used once. It ends with a reset, so that thousands do not linger in TIME_WAIT.
func idleConnections() {
	const width = 100
	open := func() net.Conn {
		conn := openSocket("/echo")
		unanswered.Add(1)
		check(conn.WriteString("hello"))
		return conn.NetConn()
	}
	if words[1] != "websocket" {
		open = greeter(words[1])
	}
	kept := make([]net.Conn, size)
	repeat(size, func() {
		together(width, func(first int) {
			for index := first; index < size; index += width {
				kept[index] = open()
				if secure, isSecure := kept[index].(*tls.Conn); isSecure {
					kept[index] = secure.NetConn()
				}
				check(kept[index].(*net.TCPConn).SetLinger(0))
			}
		})
		unanswered.Wait()
	})
}

func sampleText(count int) []byte {
	var text []byte
	for len(text) < count {
		if words[1] == "Cyrillic" {
			text = append(text, "Три узла хранят копию каждого ключа, и два должны согласиться. "...)
		} else {
			text = fmt.Appendf(text, `{"order":%d,"customer":"The customer %d","total":%.2f},`, rand.IntN(1e5), rand.Int32(), 1000*rand.Float64())
		}
	}
	return bytes.ToValidUTF8(text[:count], nil)
}

func echoes() {
	var conns [clientCount]*gws.Conn
	for index := range conns {
		conns[index] = openSocket("/echo")
	}
	opcode, message := gws.OpcodeText, sampleText(size)
	if words[1] == "binary" {
		opcode = gws.OpcodeBinary
	}
	repeat(clientCount, func() {
		unanswered.Add(clientCount)
		together(clientCount, func(index int) { check(conns[index].WriteMessage(opcode, message)) })
		unanswered.Wait()
	})
}

// The last member speaks, because a server has added it to the room before it reads from it.
func broadcasts() {
	var last *gws.Conn
	for range size {
		last = openSocket("/room")
	}
	time.Sleep(100 * time.Millisecond)
	message := sampleText(100)
	repeat(size, func() {
		unanswered.Add(size)
		check(last.WriteMessage(gws.OpcodeText, message))
		unanswered.Wait()
	})
}
