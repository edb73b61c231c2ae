package synod_test

import (
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	synod "github.com/synod-dev/synod/src/sdk/go"
	"github.com/synod-dev/synod/src/sdk/go/internal/expect"
)

func readFiles(pattern string) (texts []string) {
	for _, path := range expect.Must(filepath.Glob(pattern)) {
		if !strings.HasSuffix(path, "_test.go") {
			texts = append(texts, string(expect.Must(os.ReadFile(path))))
		}
	}
	return texts
}

func TestEveryMethodIsUsedOrOmitted(t *testing.T) {
	defer expect.Run(t)
	omitted, sources := map[string]bool{}, readFiles("*.go")
	for line := range strings.Lines(readFiles("../omitted.txt")[0]) {
		omitted[strings.Fields(line + " #")[0]] = true
	}
	services := regexp.MustCompile(`(?ms)^package synod\.(\w+)\.v1;.*^service (\w+) \{(.*?)^\}`)
	methods := regexp.MustCompile(`(?m)^\s*rpc (\w+)\((?:stream )?([\w.]+)\)`)
	checked := 0
	for _, file := range readFiles("../../proto/proto/synod/*/v1/*.proto") {
		match := services.FindStringSubmatch(file)
		if match == nil || slices.Contains([]string{"access", "admin", "controller", "log", "peer", "session"}, match[1]) {
			continue
		}
		checked++
		// A semaphore shares its code and its messages with a lock.
		owner, service := strings.Replace(match[1], "semaphore", "lock", 1), match[2]
		for _, rpc := range methods.FindAllStringSubmatch(match[3], -1) {
			method, request := rpc[1], strings.Split("synod."+owner+".v1."+rpc[2], ".")
			from, message := request[len(request)-3], request[len(request)-1]
			if omitted[service+"/"+method] || service != "Group" && omitted["*/"+method] {
				continue
			}
			// One file names the method and its request. WholeRequest comes from a helper.
			goType := strings.ReplaceAll(from, "_", "") + "pb." + message
			used := slices.ContainsFunc(sources, func(source string) bool {
				return strings.Contains(source, `"`+method+`"`) &&
					(strings.Contains(source, goType) || message == "WholeRequest" && strings.Contains(source, "o.whole()"))
			})
			// Several types share some requests, so the handle must also have the method.
			if from != owner {
				constructor, ok := reflect.TypeFor[*synod.Client]().MethodByName(service)
				expect.True(ok, service)
				_, ok = constructor.Type.Out(0).MethodByName(method)
				used = used && ok
			}
			if !used {
				t.Errorf("the SDK lacks %s/%s: add it, or list it in omitted.txt", service, method)
			}
		}
	}
	expect.True(checked > 20, checked)
}
