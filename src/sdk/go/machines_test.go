package synod_test

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	synod "github.com/synod-dev/synod/src/sdk/go"
)

func TestTLSDirConnectsToGroupOnPlainMachines(t *testing.T) {
	dir, host := t.TempDir(), fmt.Sprintf("127.100.%d.%d", rand.N(256), 1+rand.N(254))
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	command := func(line string) *exec.Cmd {
		command := exec.CommandContext(t.Context(), cmp.Or(os.Getenv("SYNOD"), "synod"), strings.Fields(line)...)
		command.Env = []string{"SYNOD_CONFIG=" + filepath.Join(dir, "group.yaml"), "SYNOD_TIMEOUT=60s"}
		return command
	}
	check(os.WriteFile(filepath.Join(dir, "group.yaml"), []byte("group: main\nnodes:\n  a: "+host+":4678\n"), 0o600))
	check(command("group certificates --allow=write --client shop").Run())
	node := command("node --name a --wal-segment-bytes 8Mi --listen " + host)
	node.Args = append(node.Args, "--data-dir", dir+"/data", "--tls-dir", dir+"/nodes/a")
	check(node.Start())
	t.Cleanup(func() { _ = node.Wait() })
	check(command("group init").Run())

	address, patience := synod.WithAddresses(host+":4678"), synod.WithTimeout(time.Minute)
	if _, err := synod.Connect(t.Context(), address, synod.WithTLSDir(dir)); !errors.Is(err, synod.ErrInvalid) {
		t.Fatalf("directory without certificates: %v", err)
	}
	client, err := synod.Connect(t.Context(), address, patience, synod.WithTLSDir(dir+"/credentials/shop"))
	check(err)
	defer client.Close()
	if value, err := client.Counter("hits").Increment(t.Context(), 1); value != 1 {
		t.Fatal(value, err)
	}

	pair, err := tls.LoadX509KeyPair(dir+"/credentials/shop/tls.crt", dir+"/credentials/shop/tls.key")
	check(err)
	ca, err := os.ReadFile(dir + "/credentials/shop/ca.crt")
	check(err)
	config := &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(ca)
	configured, err := synod.Connect(t.Context(), address, patience, synod.WithTLSConfig(config))
	check(err)
	check(configured.Close())

	t.Setenv("SYNOD_CONTROLLER", "")
	t.Setenv("SYNOD_ADDRESSES", host+":4678")
	t.Setenv("SYNOD_TLS_DIR", dir+"/credentials/shop")
	fromVariables, err := synod.Connect(t.Context())
	check(err)
	check(fromVariables.Close())
}
