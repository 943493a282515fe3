// The script "build" completes a copy of this file.
module clients

go 1.26.0

require (
	github.com/coredns/coredns v1.13.2
	go.etcd.io/etcd/etcdctl/v3 v3.7.4
	go.etcd.io/etcd/server/v3 v3.7.4
	k8s.io/apiserver v0.37.4
)

// With etcd's own version, Go reuses what tools/build-etcd has compiled.
replace google.golang.org/protobuf => google.golang.org/protobuf v1.36.11
