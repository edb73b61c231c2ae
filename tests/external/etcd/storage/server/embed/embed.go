// Package embed starts the program in the variable SYNOD, under the names with which Kubernetes' tests start etcd.
package embed

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

const manifest = `apiVersion: synod.dev/v1alpha1
kind: PartitionGroup
metadata: {name: store}
spec: {partitions: 1, replicas: 3, etcd: {progressIntervalMs: %d, revisionsByClock: false}}
`

type Config struct {
	Dir                         string
	WatchProgressNotifyInterval time.Duration
	ClientTLSInfo               plainText

	// The other fields have no effect.
	Name, InitialCluster                  string
	ListenPeerUrls, AdvertisePeerUrls     []url.URL
	ListenClientUrls, AdvertiseClientUrls []url.URL
	UnsafeNoFsync                         bool
	QuotaBackendBytes                     int64
	ZapLoggerBuilder                      any
}

func NewConfig() *Config                                  { return &Config{WatchProgressNotifyInterval: 10 * time.Minute} }
func NewZapLoggerBuilder(logger any) any                  { return logger }
func (*Config) InitialClusterFromName(name string) string { return name }

type plainText struct{}

func (plainText) ClientConfig() (*tls.Config, error) { return nil, nil }

type Etcd struct{ Server *group }

func (e *Etcd) Close()            { e.Server.Stop() }
func (e *Etcd) Err() <-chan error { return e.Server.ended }

// StartEtcd runs `synod dev` with a new group.
func StartEtcd(config *Config) (*Etcd, error) {
	file := filepath.Join(config.Dir, "group.yaml")
	if err := os.WriteFile(file, fmt.Appendf(nil, manifest, config.WatchProgressNotifyInterval.Milliseconds()), 0o600); err != nil {
		return nil, err
	}
	dev := exec.Command(os.Getenv("SYNOD"), "dev", file, "--ports", "auto", "--until-stdin-closes", "--data-dir", filepath.Join(config.Dir, "data"))
	var log strings.Builder
	dev.Stderr = &log
	if _, err := dev.StdinPipe(); err != nil {
		return nil, err
	}
	output, err := dev.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := dev.Start(); err != nil {
		return nil, err
	}
	g := &group{process: dev.Process, ready: make(chan struct{}), ended: make(chan error)}
	go func() {
		defer close(g.ended)
		for lines := bufio.NewScanner(output); lines.Scan(); {
			if words := strings.Fields(lines.Text()); g.urls == nil && len(words) == 2 && words[0] == "etcd" {
				g.urls = strings.Split(words[1], ",")
				g.readAtEachNode()
				close(g.ready)
			}
		}
		if err := dev.Wait(); g.urls == nil {
			// Otherwise each test would wait a minute, and fail without the reason.
			panic(fmt.Sprintf("synod dev: %v\n%s", err, log.String()))
		}
	}()
	return &Etcd{g}, nil
}

type group struct {
	process *os.Process
	urls    []string
	ready   chan struct{}
	ended   chan error
}

func (g *group) ReadyNotify() <-chan struct{} { return g.ready }
func (g *group) Cluster() *group              { return g }
func (g *group) ClientURLs() []string         { return g.urls }

// Stop repeats its signal, which kills the nodes. A graceful stop takes longer than most tests. A background job ignores SIGINT.
func (g *group) Stop() {
	for {
		_ = g.process.Signal(syscall.SIGTERM)
		select {
		case <-g.ended:
			return
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// TestCompact allows only 100 ms for its first request, so every node must serve by then.
func (g *group) readAtEachNode() {
	client := http.Client{Timeout: 10 * time.Second}
	for _, address := range g.urls {
		if response, err := client.Post("http://"+address+"/v3/kv/range", "application/json", strings.NewReader(`{"key": "aw=="}`)); err == nil {
			_ = response.Body.Close()
		}
	}
}
