package synod_test

import (
	"context"
	"net"
	"os"
	"os/exec"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	synod "github.com/synod-dev/synod/src/sdk/go"
	"github.com/synod-dev/synod/src/sdk/go/internal/expect"
)

const (
	silentNode       = "node.invalid:5678"
	silentController = "controller.invalid:5679"
)

// silence is a network in which no connection gets a response. It has no sockets, so it runs on a simulated clock.
type silence struct {
	mu    sync.Mutex
	dials map[string]int
}

func (s *silence) dial(ctx context.Context, address string) (net.Conn, error) {
	s.mu.Lock()
	s.dials[address]++
	s.mu.Unlock()
	<-ctx.Done()
	return nil, ctx.Err()
}

// take returns the number of connections to an address since the last call.
func (s *silence) take(address string) int {
	synctest.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	defer delete(s.dials, address)
	return s.dials[address]
}

func inSilence(t *testing.T, test func(*silence, *synod.Client)) {
	hosts.Store(silentController, silentController)
	synctest.Test(t, func(t *testing.T) {
		defer expect.Run(t)
		network := &silence{dials: map[string]int{}}
		client := synod.Unconnected(silentNode, silentController, network.dial)
		defer client.Close()
		test(network, client)
	})
}

func TestSlowNodeGetsBoundedNumberOfConnections(t *testing.T) {
	inSilence(t, func(network *silence, client *synod.Client) {
		connections := func(d time.Duration) (count int) {
			for end := time.Now().Add(d); time.Now().Before(end); {
				client.Search()
				count += network.take(silentNode) - 1 // Without the one that is in use.
			}
			return count
		}
		// The shortest pauses are 4, 8, 16 and then 32 seconds.
		count := connections(10 * time.Minute)
		expect.True(count >= 4*10 && count <= 4*21, count)
		time.Sleep(3 * time.Minute)
		count = connections(12 * time.Second)
		expect.True(count >= 4*2, count)
	})
}

func TestAttemptAfterTimeoutStaysWhenDeadlineIsNear(t *testing.T) {
	// Calls share a pool of timers, and a simulated timer must not reach another test.
	if os.Getenv("OWN_PROCESS") == "" {
		command := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		command.Env = append(os.Environ(), "OWN_PROCESS=1")
		if output, err := command.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, output)
		}
		return
	}
	inSilence(t, func(_ *silence, client *synod.Client) {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		go client.Counter("c").Get(ctx)
		time.Sleep(time.Second)
		expect.Equal(client.Attempts(), "[true]")
		time.Sleep(3 * time.Second)
		expect.Equal(client.Attempts(), "[false]")
	})
}

func TestMoveAsksControllerForAddresses(t *testing.T) {
	inSilence(t, func(network *silence, client *synod.Client) {
		client.Move()
		expect.Equal(network.take(silentController), 1)
	})
}
