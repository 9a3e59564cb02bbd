// Command s3-server serves the S3 API from memory, for tests. It creates a bucket on first use and
// checks no credentials.
package main

import (
	"log"
	"net/http"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
)

func main() {
	server := gofakes3.New(s3mem.New(), gofakes3.WithAutoBucket(true))
	log.Fatal(http.ListenAndServe(":8333", server.Server()))
}
