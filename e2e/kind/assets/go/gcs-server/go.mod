module crdb/gcs-server

go 1.27.0

require github.com/fsouza/fake-gcs-server v1.56.1
