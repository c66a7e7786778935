// Command count runs client-go readers that count the keys of a range, each time in a new snapshot, until standard
// input is closed. It prints one line when it is connected. At the end it prints the number of complete scans and the
// largest count.
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"sync"

	"github.com/pingcap/log"
	"github.com/tikv/client-go/v2/txnkv"
	"go.uber.org/zap"
)

const readers = 2

func main() {
	pd := flag.String("pd", "127.0.0.1:2379", "PD endpoint")
	start := flag.String("start", "", "first key of the range")
	end := flag.String("end", "", "first key after the range")
	flag.Parse()
	log.ReplaceGlobals(zap.NewNop(), nil)
	if err := run(*pd, []byte(*start), []byte(*end)); err != nil {
		fmt.Fprintln(os.Stderr, "client-go count:", err)
		os.Exit(1)
	}
}

func run(pd string, start, end []byte) error {
	client, err := txnkv.NewClient([]string{pd})
	if err != nil {
		return err
	}
	defer client.Close() //nolint:errcheck // the process ends
	fmt.Println("connected")
	ctx, cancel := context.WithCancel(context.Background())
	var (
		running     sync.WaitGroup
		mu          sync.Mutex
		scans, most int
	)
	for range readers {
		running.Go(func() {
			for ctx.Err() == nil {
				if n, err := count(client, start, end); err == nil { // a scan may fail while a store is down
					mu.Lock()
					scans, most = scans+1, max(most, n)
					mu.Unlock()
				}
			}
		})
	}
	_, _ = io.Copy(io.Discard, os.Stdin) // waits for EOF
	cancel()
	running.Wait()
	fmt.Println(scans, most)
	return nil
}

func count(client *txnkv.Client, start, end []byte) (n int, _ error) {
	ts, err := client.CurrentTimestamp("global")
	if err != nil {
		return 0, err
	}
	it, err := client.GetSnapshot(ts).Iter(start, end)
	if err != nil {
		return 0, err
	}
	defer it.Close()
	for ; err == nil && it.Valid(); err = it.Next() {
		n++
	}
	return n, err
}
