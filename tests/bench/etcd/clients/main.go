// The Go client of etcd as a program for tests/system/etcd/histories.rs, which describes the requests.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	v3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

var ctx = context.Background()

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func call(c *v3.Client, words []string) any {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	switch key := words[1]; words[0] {
	case "get":
		if found, err := c.Get(ctx, key); err == nil {
			return string(found.Kvs[0].Value)
		}
	case "put":
		if _, err := c.Put(ctx, key, words[2]); err == nil {
			return "ok"
		}
	case "swap":
		if done, err := c.Txn(ctx).If(v3.Compare(v3.Value(key), "=", words[2])).Then(v3.OpPut(key, words[3])).Commit(); err == nil {
			return done.Succeeded
		}
	}
	return "error"
}

func main() {
	c := must(v3.New(v3.Config{Endpoints: os.Args[1:], Logger: zap.NewNop()}))
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		fmt.Println(call(c, strings.Fields(lines.Text())))
	}
}
