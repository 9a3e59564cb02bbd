module crdb/s3-server

go 1.24.0

require github.com/johannesboyne/gofakes3 v1.2.0
