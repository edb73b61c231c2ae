package measure

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// The compared fields of the output of `synod bench --output json`.
type result struct {
	Seconds                 float64      `json:"seconds"`
	Operations              []operations `json:"operations"`
	Events                  int64        `json:"events"`
	Servers                 []cost       `json:"servers"`
	ServerCPUUsPerOperation *float64     `json:"serverCpuUsPerOperation"`
	// The CPU time of this program, which competes with the servers for the cores.
	ClientCPUUsPerOperation *float64 `json:"clientCpuUsPerOperation"`
}

type operations struct {
	Operation string    `json:"operation"`
	Succeeded int       `json:"succeeded"`
	PerSecond float64   `json:"perSecond"`
	LatencyUs latency   `json:"latencyUs"`
	Failed    int64     `json:"failed"`
	Errors    []failure `json:"errors"`
}

type failure struct {
	Code  string `json:"code"`
	Count int64  `json:"count"`
	First string `json:"first"`
}

type latency struct {
	Mean float64 `json:"mean"`
	P50  float64 `json:"p50"`
	P90  float64 `json:"p90"`
	P99  float64 `json:"p99"`
	P999 float64 `json:"p999"`
	Max  float64 `json:"max"`
}

type cost struct {
	PID           int     `json:"pid"`
	CPUSeconds    float64 `json:"cpuSeconds"`
	ResidentBytes int64   `json:"residentBytes"`
}

func report(operation string, samples []time.Duration, took time.Duration, before, after []cost, events int64, own time.Duration) error {
	slices.Sort(samples)
	done := operations{
		Operation: operation,
		Succeeded: len(samples),
		PerSecond: float64(len(samples)) / took.Seconds(),
		LatencyUs: summary(samples),
		Failed:    failed.Load(),
		Errors:    []failure{},
	}
	if first := firstFailure.Load(); first != nil {
		done.Errors = append(done.Errors, failure{"ERROR", failed.Load(), *first})
	}
	servers, used := []cost{}, 0.0
	for i, now := range after {
		now.CPUSeconds -= before[i].CPUSeconds
		used += now.CPUSeconds
		servers = append(servers, now)
	}
	out := result{Seconds: took.Seconds(), Operations: []operations{done}, Events: events, Servers: servers}
	if len(samples) > 0 && len(servers) > 0 {
		each := used * 1e6 / float64(len(samples))
		out.ServerCPUUsPerOperation = &each
	}
	if len(samples) > 0 {
		each := micros(own) / float64(len(samples))
		out.ClientCPUUsPerOperation = &each
	}
	encoder := json.NewEncoder(os.Stdout)
	encoder.SetIndent("", "  ")
	return encoder.Encode(out)
}

func summary(sorted []time.Duration) latency {
	if len(sorted) == 0 {
		return latency{}
	}
	at := func(quantile float64) float64 {
		return micros(sorted[int(quantile*float64(len(sorted)-1))])
	}
	var sum time.Duration
	for _, sample := range sorted {
		sum += sample
	}
	return latency{
		Mean: micros(sum) / float64(len(sorted)),
		P50:  at(0.5),
		P90:  at(0.9),
		P99:  at(0.99),
		P999: at(0.999),
		Max:  micros(sorted[len(sorted)-1]),
	}
}

func micros(span time.Duration) float64 {
	return float64(span.Nanoseconds()) / 1000
}

// ownCPU returns the CPU time of this process so far.
func ownCPU() time.Duration {
	var usage syscall.Rusage
	// It fails only for invalid arguments.
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage)
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// Returns the resource usage of the servers so far, according to the kernel. Unknown processes are left out.
func usages() []cost {
	var found []cost
	for _, text := range strings.Split(*pids, ",") {
		pid, err := strconv.Atoi(text)
		if err != nil {
			continue
		}
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		if err != nil {
			continue
		}
		// The program name is in parentheses and can contain any characters.
		fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
		user, _ := strconv.ParseFloat(fields[11], 64)
		system, _ := strconv.ParseFloat(fields[12], 64)
		pages, _ := strconv.ParseInt(fields[21], 10, 64)
		// The kernel reports CPU time in hundredths of a second on all platforms that Go supports.
		found = append(found, cost{pid, (user + system) / 100, pages * int64(os.Getpagesize())})
	}
	return found
}
