package synod_test

import (
	"context"
	"log"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	synod "github.com/synod-dev/synod/src/sdk/go"
	"github.com/synod-dev/synod/src/sdk/go/internal/expect"
	"github.com/synod-dev/synod/src/sdk/go/internal/pod"
	"github.com/synod-dev/synod/src/sdk/go/synodtest"
)

var group *synodtest.Group

// hosts replaces DNS for the controllers that the tests set up.
var hosts sync.Map

func TestMain(m *testing.M) {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "SYNOD_") || strings.HasPrefix(name, "KUBERNETES_") {
			os.Unsetenv(name)
		}
	}
	secrets, err := os.MkdirTemp("", "synod-pod-")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(secrets)
	pod.Directory, pod.TokenFile = filepath.Join(secrets, "serviceaccount"), filepath.Join(secrets, "token")
	pod.DialAddress = func(controller string) string {
		address, ok := hosts.Load(controller)
		if !ok {
			log.Panicf("no test has set up %q", controller)
		}
		return address.(string)
	}
	if group, err = synodtest.Start(context.Background()); err != nil {
		log.Panic(err)
	}
	defer group.Close()
	// The tests cause many warnings.
	slog.SetLogLoggerLevel(slog.LevelError)
	hosts.Store(group.Controller, group.Controller)
	os.Setenv("SYNOD_CONTROLLER", group.Controller)
	os.Setenv("SYNOD_TIMEOUT", expect.Patience.String())
	m.Run()
}

// start returns a client for a parallel test.
func start(t *testing.T, options ...synod.ConnectOption) (context.Context, *synod.Client) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 2*expect.Patience)
	t.Cleanup(cancel)
	return ctx, group.Client(t, options...)
}
