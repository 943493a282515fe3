// SPDX-License-Identifier: Apache-2.0

// The peers and the loads of `bench/run wide` that are written in Go.
//
//	server certificates COUNT        writes ecdsa, rsa and COUNT of siteN, each as .pem and .key
//	server web|grpc ADDRESS [KIND]   serves as ../web.c does
//	server peer CASE SIZE [WORD...]  takes turns, as ../turns.h describes
package main

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"log"
	"net"
	"os"
	"strconv"
	"sync"
	"time"
)

var (
	size  int
	words []string
	cases = map[string]func(){
		"spawn": spawn, "sleep": sleepers, "channel": channels, "mutex": mutexes, "shard": threadCalls,
		"helper": threadCalls, "timer": timers, "fibers": idleGoroutines, "quic-stream": quicStreams,
		"quic-handshake": quicHandshakes, "connect": connections, "idle": idleConnections, "echo": echoes,
		"room": broadcasts, "grpc": grpcEchoes, "grpc-stream": grpcStreams, "grpc-file": grpcRequests,
	}
)

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func must[T any](result T, err error) T {
	check(err)
	return result
}

// repeat runs an operation in turns, and ends the process after the last one.
func repeat(units int, operation func()) {
	for count := 0; ; {
		fmt.Println(count * units)
		var seconds float64
		if _, err := fmt.Scanln(&seconds); err != nil {
			os.Exit(0)
		}
		began := time.Now()
		for count = 0; count == 0 || time.Since(began).Seconds() < seconds; {
			for range count/8 + 1 {
				operation()
				count++
			}
		}
	}
}

func together(count int, work func(index int)) {
	var running sync.WaitGroup
	running.Add(count)
	for index := range count {
		go func() {
			work(index)
			running.Done()
		}()
	}
	running.Wait()
}

// Each certificate is its own authority.
func writeCertificate(file, host string, key crypto.Signer) {
	fields := &x509.Certificate{Subject: pkix.Name{CommonName: host}, DNSNames: []string{host},
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, NotBefore: time.Now().Add(-time.Hour),
		NotAfter: time.Now().AddDate(1, 0, 0)}
	for name, block := range map[string]*pem.Block{
		".pem": {Type: "CERTIFICATE", Bytes: must(x509.CreateCertificate(rand.Reader, fields, fields, key.Public(), key))},
		".key": {Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(key))},
	} {
		check(os.WriteFile(file+name, pem.EncodeToMemory(block), 0o600))
	}
}

func writeCertificates(siteCount int) {
	writeCertificate("rsa", "localhost", must(rsa.GenerateKey(rand.Reader, 2048)))
	writeCertificate("ecdsa", "localhost", must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)))
	for n := range siteCount {
		name := fmt.Sprint("site", n)
		writeCertificate(name, name+".test", must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)))
	}
}

// Go would prefer a post-quantum key exchange, which only some of the servers have.
func trusting(kind, protocol string) *tls.Config {
	config := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "localhost", NextProtos: []string{protocol},
		MinVersion: tls.VersionTLS13, CurvePreferences: []tls.CurveID{tls.X25519}}
	config.RootCAs.AppendCertsFromPEM(must(os.ReadFile(kind + ".pem")))
	return config
}

func main() {
	switch os.Args[1] {
	case "certificates":
		writeCertificates(must(strconv.Atoi(os.Args[2])))
	case "web":
		serveWeb(os.Args[2], os.Args[3:])
	case "grpc":
		serveGrpc(os.Args[2])
	default:
		size, words = must(strconv.Atoi(os.Args[3])), os.Args[4:]
		cases[os.Args[2]]()
	}
}
