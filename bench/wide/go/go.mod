// The peers and loads of `bench/run wide`. After a change, run `go mod tidy` in this folder.
module wide

go 1.26.0

require (
	github.com/lxzan/gws v1.8.9
	github.com/quic-go/quic-go v0.67.0
	google.golang.org/grpc v1.86.0
)

require (
	github.com/dolthub/maphash v0.1.0 // indirect
	github.com/klauspost/compress v1.17.9 // indirect
	golang.org/x/crypto v0.60.0 // indirect
	golang.org/x/net v0.64.0 // indirect
	golang.org/x/sys v0.50.0 // indirect
	golang.org/x/text v0.44.0 // indirect
	google.golang.org/genproto/googleapis/rpc v0.0.0-20260921155816-b14227669459 // indirect
	google.golang.org/protobuf v1.36.12 // indirect
)
