// Checks the output of etcdctl, which is a tool of this module.
package main

import (
	"bufio"
	"context"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"
)

type etcdctl struct {
	*testing.T
	program, endpoints string
}

func newEtcdctl(t *testing.T) etcdctl {
	program := strings.TrimSpace(string(must(exec.Command("go", "tool", "-n", "etcdctl").Output())))
	addresses, _ := start(t, "replicas: 3")
	return etcdctl{t, program, strings.Join(addresses, ",")}
}

func (e etcdctl) command(line string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(e.Context(), time.Minute)
	e.Cleanup(cancel)
	return exec.CommandContext(ctx, e.program, append([]string{"--endpoints", e.endpoints}, strings.Fields(line)...)...)
}

// Runs a command, whose output and error must match the pattern. Returns the groups of the pattern.
func (e etcdctl) run(line, pattern string, input ...string) []string {
	e.Helper()
	command := e.command(line)
	command.Stdin = strings.NewReader(strings.Join(input, "\n") + "\n")
	output, err := command.CombinedOutput()
	if err != nil {
		output = append(output, err.Error()...)
	}
	// Removes the log of the client.
	output = regexp.MustCompile(`(?m)^\{"level".*\n`).ReplaceAll(output, nil)
	groups := regexp.MustCompile(`^` + pattern + `\n?$`).FindStringSubmatch(string(output))
	if groups == nil {
		e.Fatalf("etcdctl %s: got %q, expected %q", line, output, pattern)
	}
	return groups[1:]
}

// Starts a command, and waits for lines with these prefixes. Returns a function that interrupts the command.
func (e etcdctl) follow(line string, prefixes ...string) func() {
	e.Helper()
	command := e.command(line)
	lines := bufio.NewScanner(must(command.StdoutPipe()))
	must(0, command.Start())
	for _, prefix := range prefixes {
		if !lines.Scan() || !strings.HasPrefix(lines.Text(), prefix) {
			e.Fatalf("etcdctl %s: got %q, expected %q", line, lines.Text(), prefix)
		}
	}
	return func() { _, _ = command.Process.Signal(os.Interrupt), command.Wait() }
}

func TestEtcdctlKeysAndLeases(t *testing.T) {
	e := newEtcdctl(t)
	e.run("put a 1", "OK")
	e.run("put a 2 --prev-kv", "OK\na\n1")
	e.run("get a --rev 2", "a\n1")
	txn := []string{`value("a") = "2"`, "", "put a 3", "put b 4", "", "get a", ""}
	e.run("txn", "SUCCESS\n\nOK\n\nOK", txn...)
	e.run("txn", "FAILURE\n\na\n3", txn...)
	e.run("get a z --order DESCEND", "b\n4\na\n3")
	e.run("del a", "1")
	e.follow("watch a --rev 3", "PUT", "a", "2", "PUT", "a", "3", "DELETE", "a")()
	e.run("compaction 4", "compacted revision 4")
	e.run("get a --rev 3", "Error: .* required revision has been compacted\nexit status 1")
	e.run("watch a --rev 3", "watch was canceled .* has been compacted.\nError: .*\nexit status 5")

	lease := e.run("lease grant 600", `lease (\w+) granted with TTL\(600s\)`)[0]
	e.run("put c 5 --lease "+lease, "OK")
	e.run("lease list", "found 1 leases\n"+lease)
	e.run("lease keep-alive --once "+lease, `lease \w+ keepalived with TTL\(600\)`)
	e.run("lease timetolive --keys "+lease, `lease \w+ granted with TTL\(600s\), remaining\((59.|600)s\), attached keys\(\[c\]\)`)
	e.run("lease revoke "+lease, `lease \w+ revoked`)
	e.run("lease timetolive "+lease, `lease \w+ already expired`)
	e.run("get c", "")
}

func TestEtcdctlLocksAndElections(t *testing.T) {
	e := newEtcdctl(t)
	unlock := e.follow("lock mutex", "mutex/")
	e.run("get mutex/ --prefix --keys-only", `mutex/\w+\n`)
	unlock()
	e.run("lock mutex echo locked", "locked")
	e.run("get mutex/ --prefix", "")
	for _, candidate := range []string{"first", "second"} {
		resign := e.follow("elect election "+candidate, "election/", candidate)
		e.follow("elect --listen election", "election/", candidate)()
		resign()
	}
}

func TestEtcdctlMembers(t *testing.T) {
	e := newEtcdctl(t)
	e.run("member list", `(\w+, started, node-\d, http://\S+, http://\S+, false\n){3}`)
	e.run("endpoint health --cluster", `(http://\S+ is healthy: .*\n){3}`)
	status := e.run("endpoint status --cluster", `((?:http://\S+, \w+, 3\.\d+\.\d+, .*\n){3})`)[0]
	if strings.Count(status, ", true, false, ") != 1 {
		t.Errorf("expected one leader:\n%s", status)
	}
}

func TestEtcdctlUsers(t *testing.T) {
	e := newEtcdctl(t)
	e.run("user add root:secret", "User root created")
	e.run("user add alice:secret", "User alice created")
	e.run("role add reader", "Role reader created")
	e.run("role grant-permission reader read a --prefix", "Role reader updated")
	e.run("user grant-role alice reader", "Role reader is granted to user alice")
	e.run("auth enable", "Authentication Enabled")
	e.run("get a", "Error: etcdserver: user name is empty\nexit status 1")
	e.run("--user root:secret put a 1", "OK")
	e.run("--user alice:secret get a", "a\n1")
	e.run("--user alice:secret put a 2", "Error: etcdserver: permission denied\nexit status 1")
	e.run("--user alice:secret get b", "Error: etcdserver: permission denied\nexit status 1")
	e.run("--user alice:wrong get a", "Error: etcdserver: authentication failed, .*\nexit status .")
	e.run("--user root:secret auth disable", "Authentication Disabled")
	e.run("get a", "a\n1")
}
