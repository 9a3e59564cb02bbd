module crdb/s3-server

go 1.27.0

require github.com/johannesboyne/gofakes3 v1.4.0
