module crdb/kind

go 1.27.0

require sigs.k8s.io/kind v0.30.0
