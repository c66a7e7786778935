// Command bulk moves data with plain client-go loops, for comparison with tikvx load and tikvx dump. With -load it
// commits the JSON Lines of standard input, from 8 workers with 256 keys in each transaction. Otherwise it prints the
// pairs under -prefix as JSON Lines, from one iterator.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"sync"

	"github.com/pingcap/log"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/txnkv"
	"go.uber.org/zap"
)

const (
	workers   = 8
	batchKeys = 256
)

type row struct {
	Key   string `json:"key"`
	Value string `json:"value"`
}

func main() {
	pd := flag.String("pd", "127.0.0.1:2379", "PD endpoint")
	prefix := flag.String("prefix", "", "prefix of the keys to print")
	loading := flag.Bool("load", false, "write the pairs of standard input")
	flag.Parse()
	log.ReplaceGlobals(zap.NewNop(), nil)
	client, err := txnkv.NewClient([]string{*pd})
	if err == nil {
		if *loading {
			err = load(client, os.Stdin)
		} else {
			err = dump(client, []byte(*prefix), os.Stdout)
		}
		err = errors.Join(err, client.Close())
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "client-go bulk:", err)
		os.Exit(1)
	}
}

func load(client *txnkv.Client, in io.Reader) error {
	batches := make(chan []row)
	failures := make([]error, workers+1)
	var tasks sync.WaitGroup
	for i := range workers {
		tasks.Go(func() {
			for batch := range batches {
				if failures[i] == nil {
					failures[i] = commit(client, batch)
				}
			}
		})
	}
	failures[workers] = readBatches(in, batches)
	close(batches)
	tasks.Wait()
	return errors.Join(failures...)
}

func readBatches(in io.Reader, batches chan<- []row) error {
	var batch []row
	for rows := json.NewDecoder(bufio.NewReader(in)); rows.More(); {
		var r row
		if err := rows.Decode(&r); err != nil {
			return err
		}
		if batch = append(batch, r); len(batch) == batchKeys {
			batches <- batch
			batch = nil
		}
	}
	batches <- batch
	return nil
}

func commit(client *txnkv.Client, batch []row) error {
	tx, err := client.Begin()
	if err != nil {
		return err
	}
	for _, r := range batch {
		if err := tx.Set([]byte(r.Key), []byte(r.Value)); err != nil {
			return err
		}
	}
	return tx.Commit(context.Background())
}

func dump(client *txnkv.Client, prefix []byte, out io.Writer) error {
	ts, err := client.CurrentTimestamp("global")
	if err != nil {
		return err
	}
	it, err := client.GetSnapshot(ts).Iter(prefix, kv.PrefixNextKey(prefix))
	if err != nil {
		return err
	}
	defer it.Close()
	buffered := bufio.NewWriter(out)
	for rows := json.NewEncoder(buffered); it.Valid(); {
		if err := errors.Join(rows.Encode(row{string(it.Key()), string(it.Value())}), it.Next()); err != nil {
			return err
		}
	}
	return buffered.Flush()
}
