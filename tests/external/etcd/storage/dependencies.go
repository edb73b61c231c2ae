// Package storage keeps the dependencies of Kubernetes' tests in go.mod.
package storage

import (
	_ "k8s.io/apiserver/pkg/storage/etcd3"
	_ "k8s.io/apiserver/pkg/storage/etcd3/testserver"
)
