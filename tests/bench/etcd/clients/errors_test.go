// Checks that the Go client of etcd recognizes the errors of Synod, and what bad input does.
// The variable SYNOD is the path of the program.
package main

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	rpc "go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	v3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc/metadata"
)

// Returns a check of the result of a call. The client maps an error only if it has the exact text.
func fails(t *testing.T, expected error) func(any, error) {
	return func(_ any, err error) {
		t.Helper()
		if rpc.Error(err) != expected {
			t.Errorf("got %v, expected %v", err, expected)
		}
	}
}

// Starts a group. Returns the addresses of its nodes, and its directory.
func start(t *testing.T, spec string, arguments ...string) ([]string, string) {
	dir := t.TempDir()
	manifest := filepath.Join(dir, "group.yaml")
	text := "apiVersion: synod.dev/v1alpha1\nkind: PartitionGroup\nmetadata: {name: store}\nspec: {partitions: 1, etcd: {}, " + spec + "}"
	must(0, os.WriteFile(manifest, []byte(text), 0o600))
	dev := exec.Command(os.Getenv("SYNOD"), append([]string{"dev", manifest, "--ports", "auto", "--data-dir", dir + "/data"}, arguments...)...)
	lines := bufio.NewScanner(must(dev.StdoutPipe()))
	must(0, dev.Start())
	t.Cleanup(func() { _, _ = dev.Process.Signal(os.Interrupt), dev.Wait() })
	for lines.Scan() {
		if words := strings.Fields(lines.Text()); len(words) == 2 && words[0] == "etcd" {
			return strings.Split(words[1], ","), dir + "/data/default/store"
		}
	}
	panic("synod dev has ended")
}

func connect(t *testing.T, address, user string) *v3.Client {
	client := must(v3.New(v3.Config{Endpoints: []string{address}, Username: user, Password: user, MaxCallSendMsgSize: 64 << 20, Logger: zap.NewNop()}))
	t.Cleanup(func() { _ = client.Close() })
	return client
}

func puts(first, count int, value string) []v3.Op {
	operations := make([]v3.Op, count)
	for i := range operations {
		operations[i] = v3.OpPut(fmt.Sprintf("%07d", first+i), value)
	}
	return operations
}

func TestKeysAndLeases(t *testing.T) {
	addresses, _ := start(t, "replicas: 1, limits: {stateBytes: 16777216}")
	c := connect(t, addresses[0], "")
	fails(t, rpc.ErrEmptyKey)(c.Put(ctx, "", ""))
	fails(t, rpc.ErrKeyNotFound)(c.Put(ctx, "a", "", v3.WithIgnoreValue()))
	fails(t, rpc.ErrValueProvided)(c.Put(ctx, "a", "1", v3.WithIgnoreValue()))
	fails(t, rpc.ErrLeaseProvided)(c.Put(ctx, "a", "", v3.WithIgnoreLease(), v3.WithLease(1)))
	fails(t, rpc.ErrTooManyOps)(c.Txn(ctx).Then(puts(0, 10_000, "")...).Commit())
	fails(t, rpc.ErrDuplicateKey)(c.Txn(ctx).Then(v3.OpPut("a", ""), v3.OpPut("a", "")).Commit())
	fails(t, rpc.ErrInvalidSortOption)(v3.RetryKVClient(c).Range(ctx, &pb.RangeRequest{Key: []byte("a"), SortOrder: 9}))
	fails(t, rpc.ErrRequestTooLarge)(c.Put(ctx, "a", strings.Repeat("x", 1_600_000)))
	if _, err := c.Put(ctx, "a", strings.Repeat("x", 20<<20)); err == nil {
		t.Error("a request of 20 MiB was accepted")
	}
	keys := []string{"\x00", "\x00\x00", "a\x00", "a\xff", "\xff", "\xff\xff"}
	for _, key := range append(keys, keys...) {
		must(c.Put(ctx, key, key))
	}
	found := must(c.Get(ctx, "", v3.WithPrefix(), v3.WithRev(7))).Kvs
	for i, key := range keys {
		if string(found[i].Key) != key || string(found[i].Value) != key {
			t.Errorf("got %v, expected %q", found[i], key)
		}
	}
	must(c.Compact(ctx, 5))
	fails(t, rpc.ErrCompacted)(c.Get(ctx, "a", v3.WithRev(4)))
	watched := <-c.Watch(ctx, "a", v3.WithRev(4))
	fails(t, rpc.ErrCompacted)(nil, watched.Err())
	fails(t, rpc.ErrFutureRev)(c.Get(ctx, "a", v3.WithRev(1<<63-1)))
	fails(t, rpc.ErrFutureRev)(c.Compact(ctx, 1<<63-1))
	fails(t, rpc.ErrLeaseTTLTooLarge)(c.Grant(ctx, 9_000_000_001))
	fails(t, rpc.ErrLeaseNotFound)(c.Revoke(ctx, 1))
	const week = 7 * 24 * 3600
	lease := must(c.Grant(ctx, week)).ID
	if must(c.KeepAliveOnce(ctx, lease)).TTL != week || must(c.TimeToLive(ctx, lease)).TTL < week-600 {
		t.Error("the lease of a week is shorter")
	}
	fails(t, rpc.ErrLeaseExist)(v3.RetryLeaseClient(c).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: int64(lease), TTL: 5}))
	for range 16 {
		must(c.Put(ctx, "a", strings.Repeat("x", 1_000_000)))
	}
	fails(t, rpc.ErrNoSpace)(c.Put(ctx, "a", strings.Repeat("x", 1_000_000)))
}

func TestUsers(t *testing.T) {
	addresses, _ := start(t, "replicas: 1")
	c := connect(t, addresses[0], "")
	fails(t, rpc.ErrAuthNotEnabled)(c.Authenticate(ctx, "root", "root"))
	fails(t, rpc.ErrRootUserNotExist)(c.AuthEnable(ctx))
	must(c.UserAdd(ctx, "root", "root"))
	must(c.UserAdd(ctx, "alice", "alice"))
	must(c.RoleAdd(ctx, "reader"))
	fails(t, rpc.ErrRootRoleNotExist)(c.AuthEnable(ctx))
	fails(t, rpc.ErrUserAlreadyExist)(c.UserAdd(ctx, "root", "root"))
	fails(t, rpc.ErrUserEmpty)(c.UserAdd(ctx, "", "p"))
	fails(t, rpc.ErrUserNotFound)(c.UserGet(ctx, "bob"))
	fails(t, rpc.ErrRoleAlreadyExist)(c.RoleAdd(ctx, "reader"))
	fails(t, rpc.ErrRoleEmpty)(c.RoleAdd(ctx, ""))
	fails(t, rpc.ErrRoleNotFound)(c.RoleGet(ctx, "writer"))
	fails(t, rpc.ErrRoleNotGranted)(c.UserRevokeRole(ctx, "alice", "reader"))
	fails(t, rpc.ErrPermissionNotGranted)(c.RoleRevokePermission(ctx, "reader", "a", ""))
	_, err := v3.RetryAuthClient(c).RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: "reader"})
	if fmt.Sprint(err) != rpc.ErrGRPCPermissionNotGiven.Error() {
		t.Errorf("got %v for a missing permission", err)
	}
	must(c.UserGrantRole(ctx, "root", "root"))
	must(c.AuthEnable(ctx))
	fails(t, rpc.ErrAuthFailed)(c.Authenticate(ctx, "root", "wrong"))
	fails(t, rpc.ErrInvalidAuthToken)(c.Put(metadata.AppendToOutgoingContext(ctx, "token", "wrong"), "a", ""))
	fails(t, rpc.ErrPermissionDenied)(connect(t, addresses[0], "alice").Put(ctx, "a", ""))
	fails(t, rpc.ErrInvalidAuthMgmt)(connect(t, addresses[0], "root").UserDelete(ctx, "root"))
}

func TestLostMajority(t *testing.T) {
	addresses, dir := start(t, "replicas: 3")
	c := connect(t, addresses[0], "")
	must(c.Put(ctx, "a", ""))
	watch := c.Watch(v3.WithRequireLeader(ctx), "b", v3.WithCreatedNotify())
	<-watch
	for _, node := range []string{"/node-1.pid", "/node-2.pid"} {
		pid := must(strconv.Atoi(strings.TrimSpace(string(must(os.ReadFile(dir + node))))))
		must(0, syscall.Kill(pid, syscall.SIGSTOP))
		defer syscall.Kill(pid, syscall.SIGCONT)
	}
	// The error depends on whether this node was the leader.
	if _, err := c.Put(ctx, "a", ""); err != rpc.ErrTimeout {
		fails(t, rpc.ErrTimeoutDueToLeaderFail)(nil, err)
	}
	ended := <-watch
	fails(t, rpc.ErrNoLeader)(nil, ended.Err())
	fails(t, rpc.ErrNoLeader)(c.Put(v3.WithRequireLeader(ctx), "a", ""))
	fails(t, rpc.ErrLeaderChanged)(c.Put(ctx, "a", ""))
}

func TestMillionKeysAreStreamedAndDeleted(t *testing.T) {
	addresses, _ := start(t, "replicas: 1, limits: {transactionOperations: 5000}")
	c := connect(t, addresses[0], "")
	for first := 0; first < 1_000_000; first += 5_000 {
		must(c.Txn(ctx).Then(puts(first, 5_000, strings.Repeat("x", 150))...).Commit())
	}
	for _, operation := range []v3.Op{
		v3.OpGet("", v3.WithPrefix()),
		v3.OpGet("", v3.WithPrefix(), v3.WithSort(v3.SortByValue, v3.SortDescend)),
	} {
		if found := len(must(c.Do(ctx, operation)).Get().Kvs); found != 1_000_000 {
			t.Errorf("got %d keys", found)
		}
	}
	if count := must(c.Get(ctx, "", v3.WithPrefix(), v3.WithLimit(500))).Count; count != 1_000_000 {
		t.Errorf("counted %d keys", count)
	}
	chunks := must(pb.NewKVClient(c.ActiveConnection()).RangeStream(ctx, &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}))
	for count := 0; count < 1_000_000; {
		count += len(must(chunks.Recv()).RangeResponse.Kvs)
	}
	before := must(c.Get(ctx, "", v3.WithPrefix(), v3.WithCountOnly())).Header.Revision
	if done := must(c.Delete(ctx, "", v3.WithPrefix())); done.Deleted != 1_000_000 || done.Header.Revision != before+1 {
		t.Errorf("deleted %d keys at revision %d, after %d", done.Deleted, done.Header.Revision, before)
	}
}

func TestHTTP1OverTLS(t *testing.T) {
	// Only its certificate and its client are used.
	other := httptest.NewTLSServer(nil)
	defer other.Close()
	dir, certificate := t.TempDir(), &pem.Block{Type: "CERTIFICATE", Bytes: other.Certificate().Raw}
	key := &pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(other.TLS.Certificates[0].PrivateKey))}
	for name, block := range map[string]*pem.Block{"ca.crt": certificate, "tls.crt": certificate, "tls.key": key} {
		must(0, os.WriteFile(filepath.Join(dir, name), pem.EncodeToMemory(block), 0o600))
	}
	addresses, _ := start(t, "replicas: 1", "--etcd-tls-dir", dir)
	transport := other.Client().Transport.(*http.Transport)
	transport.TLSClientConfig = &tls.Config{RootCAs: transport.TLSClientConfig.RootCAs, NextProtos: []string{"http/1.1"}}
	if response := must(other.Client().Get(addresses[0] + "/version")); response.StatusCode != http.StatusOK {
		t.Error(response.Status)
	}
}
