package synod_test

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	synod "github.com/synod-dev/synod/src/sdk/go"
	"github.com/synod-dev/synod/src/sdk/go/internal/expect"
	"github.com/synod-dev/synod/src/sdk/go/internal/pod"
)

// startMachine runs a node with TLS. It returns its address, and the files of the clients "shop" and "next".
func startMachine(t *testing.T) (address string, shop, next map[string]string) {
	dir, host := t.TempDir(), fmt.Sprintf("127.100.%d.%d", rand.N(256), 1+rand.N(254))
	address = host + ":4678"
	command := func(line string) *exec.Cmd {
		command := exec.CommandContext(t.Context(), cmp.Or(os.Getenv("SYNOD"), "synod"), strings.Fields(line)...)
		command.Dir, command.Env = dir, []string{"SYNOD_CONFIG=group.yaml", "SYNOD_TIMEOUT=60s"}
		return command
	}
	expect.OK(os.WriteFile(dir+"/group.yaml", []byte("group: shop/main\nnodes:\n  a: "+address+"\n"), 0o600))
	issue := func(name string) map[string]string {
		expect.OK(command("group certificates --allow=write --client " + name).Run())
		files := map[string]string{"addresses": "\r\n" + address + "\r\n"}
		for _, file := range []string{"ca.crt", "tls.crt", "tls.key"} {
			files[file] = string(expect.Must(os.ReadFile(filepath.Join(dir, "credentials", name, file))))
		}
		return files
	}
	shop, next = issue("shop"), issue("next")
	node := command("node --name a --wal-segment-bytes 8Mi --data-dir data --tls-dir nodes/a --listen " + host)
	expect.OK(node.Start())
	t.Cleanup(func() { _ = node.Wait() })
	expect.OK(command("group init").Run())
	return address, shop, next
}

// mount replaces the files of a directory as the kubelet does. Later maps replace files of earlier ones.
func mount(dir string, layers ...map[string]string) string {
	version := expect.Must(os.MkdirTemp(dir, "..version"))
	for _, files := range layers {
		for name, content := range files {
			expect.OK(os.WriteFile(filepath.Join(version, name), []byte(content), 0o600))
			_ = os.Symlink("..data/"+name, filepath.Join(dir, name)) // It exists after the first time.
		}
	}
	expect.OK(os.Symlink(filepath.Base(version), dir+"/..next"))
	expect.OK(os.Rename(dir+"/..next", dir+"/..data"))
	return dir
}

func TestCredentials(t *testing.T) {
	defer expect.Run(t)
	address, shop, next := startMachine(t)
	secret := strings.Split(shop["tls.key"], "\n")[1]

	t.Run("variable is enough in a pod", func(t *testing.T) {
		defer expect.Run(t)
		expect.OK(os.MkdirAll(pod.Directory, 0o700))
		defer os.RemoveAll(pod.Directory)
		defer os.Remove(pod.TokenFile)
		expect.OK(os.WriteFile(pod.Directory+"/namespace", []byte("other"), 0o600))
		expect.OK(os.WriteFile(pod.TokenFile, []byte("token"), 0o600))
		t.Setenv("SYNOD_CREDENTIALS", mount(t.TempDir(), shop))
		t.Setenv("SYNOD_CA", "missing")
		client := expect.Must(synod.Connect(t.Context()))
		defer client.Close()
		expect.Equal(client.Group(), "shop/main")

		t.Setenv("SYNOD_CREDENTIALS", mount(t.TempDir(), shop, map[string]string{"addresses": ""}))
		t.Setenv("SYNOD_ADDRESSES", address)
		expect.OK(expect.Must(synod.Connect(t.Context())).Close())
	})

	t.Run("options override the variable", func(t *testing.T) {
		defer expect.Run(t)
		t.Setenv("SYNOD_CREDENTIALS", "missing")
		expect.OK(expect.Must(synod.Connect(t.Context(), synod.WithController(group.Controller))).Close())
		expect.OK(expect.Must(synod.Connect(t.Context(), synod.WithAddresses(group.Addresses...))).Close())
		t.Setenv("SYNOD_ADDRESSES", "no address")
		credentials := synod.WithCredentials(mount(t.TempDir(), shop))
		expect.OK(expect.Must(synod.Connect(t.Context(), credentials)).Close())
		expect.Is(expect.Err(synod.Connect(t.Context(), credentials, synod.WithToken("a"))), synod.ErrInvalid)
	})

	t.Run("invalid file is named and not quoted", func(t *testing.T) {
		defer expect.Run(t)
		for _, broken := range [][2]string{
			{"tls.key", next["tls.key"]}, {"tls.key", shop["tls.key"][:100]}, {"tls.crt", shop["tls.key"]},
			{"ca.crt", shop["ca.crt"] + shop["ca.crt"][:100]}, {"ca.crt", strings.Repeat(shop["ca.crt"], 3000)},
			{"addresses", "\n"}, {"addresses", address + "\nhost"}, {"addresses", secret},
		} {
			dir := mount(t.TempDir(), shop, map[string]string{broken[0]: broken[1]})
			_, err := synod.Connect(t.Context(), synod.WithCredentials(dir))
			expect.Is(err, synod.ErrInvalid)
			expect.True(strings.Contains(err.Error(), broken[0]) && !strings.Contains(err.Error(), secret), err)
		}
	})

	t.Run("broken files keep the last valid ones", func(t *testing.T) {
		defer expect.Run(t)
		var dialed atomic.Value
		var conn atomic.Pointer[net.Conn]
		dialer := synod.WithDialer(func(ctx context.Context, to string) (net.Conn, error) {
			opened, err := new(net.Dialer).DialContext(ctx, "tcp", address)
			conn.Store(&opened)
			dialed.Store(to)
			return opened, err
		})
		dir, logs := mount(t.TempDir(), shop), &logs{}
		client := expect.Must(synod.Connect(t.Context(), synod.WithCredentials(dir), dialer, logs.option()))
		defer client.Close()
		increment := func() { expect.Must(client.Counter("hits").Increment(t.Context(), 1)) }

		moved := strings.Replace(address, ":4678", ":1", 1)
		mount(dir, next, map[string]string{"addresses": moved})
		expect.Eventually(func() bool { increment(); return dialed.Load() == moved })
		expect.Equal(logs, "")

		mount(dir, shop, map[string]string{"tls.crt": next["tls.crt"]})
		expect.Eventually(func() bool { return logs.has("tls.key is not the key of tls.crt") })
		closed := conn.Load()
		expect.OK((*closed).Close())
		increment()
		expect.True(conn.Load() != closed && dialed.Load() == moved, dialed.Load())

		mount(dir, shop)
		expect.Eventually(func() bool { increment(); return dialed.Load() == address })
		expect.Equal(strings.Count(logs.String(), "invalid credentials"), 1)
		expect.True(logs.has("valid again") && !logs.has(secret), logs)
	})
}
