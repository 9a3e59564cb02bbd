module crdb/coredns

go 1.24.0

require github.com/coredns/coredns v1.12.1

// The versions that node-tools uses, so that client-go is compiled only once.
require (
	github.com/davecgh/go-spew v1.1.2-0.20180830191138-d8f796af33cc
	golang.org/x/oauth2 v0.28.0
	golang.org/x/time v0.11.0
	google.golang.org/protobuf v1.36.6
	k8s.io/api v0.34.2
	k8s.io/apimachinery v0.34.2
	k8s.io/client-go v0.34.2
)
