package main

import (
	"bufio"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/tests/cluster/rig"
)

const (
	dumpPrefix    = "dump/"
	dumpKeys      = 1_000_000
	quickDumpKeys = 50_000
	// emptyValueKey has an empty value, as other clients write it.
	emptyValueKey = dumpPrefix + "00000001/empty"
)

func dumpKey(prefix string, i int) string { return fmt.Sprintf("%s%08d", prefix, i) }

// dumpRow is a line of a dump that holds a pair.
type dumpRow struct {
	Key   string `json:"key"`
	Value string `json:"value"`
}

// dumpTest is the step that dumps one cluster and loads the dump into another.
type dumpTest struct {
	*test
	keys int
	// peer is the path of the client-go program, and input the path of the pairs that each cluster starts with.
	peer, input string
	// want holds the pairs that the dump must contain.
	want map[string]string
}

// dumpAndLoad backs up a cluster and restores the backup into another one, while transactions commit and regions split
// in both. It compares the dump and the restored keys with the writers' own log, and then replaces the restored range.
// On TiKV it dumps that range once more, while one of three stores is killed. It also times both commands, with nothing
// else running, beside plain client-go loops.
func dumpAndLoad(ctx context.Context, t *test, sum *result) (err error) {
	d := dumpTest{test: t, keys: dumpKeys, input: filepath.Join(t.dir, "input.jsonl")}
	if t.quick {
		d.keys = quickDumpKeys
	}
	logf("dump and load of %d keys", d.keys)
	if d.peer, err = buildPeer(ctx, "bulk"); err != nil {
		return err
	}
	if err := d.writeInput(); err != nil {
		return err
	}
	backup := filepath.Join(t.dir, "backup.jsonl")
	load, err := d.backUp(ctx, backup)
	if err != nil {
		return err
	}
	if err := d.restore(ctx, backup); err != nil {
		return err
	}
	if err := d.compareLoad(ctx, load); err != nil {
		return err
	}
	sum.dumpedKeys = len(d.want)
	return nil
}

func (d *dumpTest) writeInput() error {
	file, err := os.Create(d.input)
	if err != nil {
		return err
	}
	out := bufio.NewWriter(file)
	d.want = make(map[string]string, d.keys)
	for i := range d.keys {
		key, value := dumpKey(dumpPrefix, i), fmt.Sprintf("%0100d", i)
		d.want[key] = value
		fmt.Fprintf(out, "{\"key\":%q,\"value\":%q}\n", key, value)
	}
	return errors.Join(out.Flush(), file.Close())
}

// backUp loads the input into a new cluster, and dumps it to the file backup while its keys change. It returns the cost
// of the load.
func (d *dumpTest) backUp(ctx context.Context, backup string) (load usage, _ error) {
	pd, stop, err := d.startEmpty(ctx, "dump-source")
	if err != nil {
		return load, err
	}
	defer stop()
	if load, err = timed(exec.CommandContext(ctx, d.command, "load", "--pd", pd, d.input)); err != nil {
		return load, err
	}
	ours, err := timed(exec.CommandContext(ctx, d.command, "dump", "--pd", pd, "--prefix", dumpPrefix))
	if err != nil {
		return load, err
	}
	theirs, err := timed(exec.CommandContext(ctx, d.peer, "-pd", pd, "-prefix", dumpPrefix))
	if err != nil {
		return load, err
	}
	logRatio("dump", ours, theirs)
	if err := d.putEmptyValue(ctx, pd); err != nil {
		return load, err
	}
	commits, err := whileChanging(ctx, pd, dumpPrefix, d.keys,
		exec.CommandContext(ctx, d.command, "dump", "--pd", pd, "--prefix", dumpPrefix, "-o", backup))
	if err != nil {
		return load, err
	}
	at, got, err := readDump(backup)
	if err != nil {
		return load, err
	}
	if err := commits.applyUpTo(at, d.want); err != nil {
		return load, err
	}
	return load, d.compare("the dump", got)
}

// restore loads the backup into a new cluster, while writers use other keys and the backup's regions split.
func (d *dumpTest) restore(ctx context.Context, backup string) error {
	if !d.servers.Real() {
		pd, stop, err := d.serve(ctx)
		if err != nil {
			return err
		}
		defer stop()
		return d.restoreInto(ctx, pd, backup)
	}
	cluster, err := d.start(ctx, "dump-target", rig.Config{Stores: 3})
	if err != nil {
		return err
	}
	defer cluster.Close()
	if err := d.restoreInto(ctx, cluster.Endpoint, backup); err != nil {
		return err
	}
	return d.dumpDuringElection(ctx, cluster)
}

func (d *dumpTest) restoreInto(ctx context.Context, pd, backup string) error {
	load := exec.CommandContext(ctx, d.command, "load", "--pd", pd, backup)
	if _, err := whileChanging(ctx, pd, "other/", d.keys, load); err != nil {
		return err
	}
	client, err := tikvx.Open(ctx, []string{pd})
	if err != nil {
		return err
	}
	defer client.Close(ctx) //nolint:errcheck // the client only reads
	got := make(map[string]string, len(d.want))
	err = db{Client: client}.Scan(ctx, []byte(dumpPrefix), false, func(key, value []byte) error {
		got[string(key)] = string(value)
		return nil
	})
	if err != nil {
		return err
	}
	if value, err := client.Get(ctx, []byte(emptyValueKey)); err != nil || len(value) > 0 {
		return errors.Join(fmt.Errorf("the restored cluster lacks the empty value, and has %q", value), err)
	}
	if err := d.compare("the restored cluster", got); err != nil {
		return err
	}
	return d.replace(ctx, pd, backup)
}

// dumpDuringElection checks that a dump survives an election that lasts longer than the dump's --timeout. It kills the
// store that leads all regions once the dump's first output arrives. The dump reads one region at a time and blocks on
// its pipe, so it has most regions still to read.
func (d *dumpTest) dumpDuringElection(ctx context.Context, cluster *rig.Cluster) error {
	victim := cluster.Stores[0]
	if err := errors.Join(cluster.AwaitReplicas(ctx), cluster.LeadEverything(ctx, victim)); err != nil {
		return err
	}
	file, err := os.Create(filepath.Join(d.dir, "election.jsonl"))
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, d.command, "dump", "--pd", cluster.Endpoint, "--prefix", dumpPrefix,
		"--parallel", "1", "--timeout", "5s")
	cmd.Stdout = &triggerWriter{w: file, trigger: victim.Kill}
	took, err := timed(cmd)
	if err = errors.Join(err, file.Close()); err != nil {
		return err
	}
	logf("  dump beside a killed store: %.1f s", took.wall.Seconds())
	_, got, err := readDump(file.Name())
	if err != nil {
		return err
	}
	return d.compare("the dump beside a killed store", got)
}

// triggerWriter calls trigger before its first write to w.
type triggerWriter struct {
	w       io.Writer
	trigger func()
	once    sync.Once
}

func (t *triggerWriter) Write(p []byte) (int, error) {
	t.once.Do(t.trigger)
	return t.w.Write(p)
}

// putEmptyValue adds emptyValueKey to the cluster. It is not in the input, which client-go must also load.
func (d *dumpTest) putEmptyValue(ctx context.Context, pd string) error {
	client, err := tikvx.Open(ctx, []string{pd}, tikvx.WithEmptyValues())
	if err != nil {
		return err
	}
	d.want[emptyValueKey] = ""
	err = client.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { return tx.Put([]byte(emptyValueKey), nil) })
	return errors.Join(err, client.Close(ctx))
}

// compareLoad times client-go's load of the input into a new cluster.
func (d *dumpTest) compareLoad(ctx context.Context, ours usage) error {
	pd, stop, err := d.startEmpty(ctx, "dump-peer")
	if err != nil {
		return err
	}
	defer stop()
	input, err := os.Open(d.input)
	if err != nil {
		return err
	}
	defer input.Close()
	cmd := exec.CommandContext(ctx, d.peer, "-pd", pd, "-load")
	cmd.Stdin = input
	theirs, err := timed(cmd)
	if err == nil {
		logRatio("load", ours, theirs)
	}
	return err
}

func (d *dumpTest) compare(name string, got map[string]string) error {
	for key, value := range d.want {
		if got[key] != value {
			return fmt.Errorf("%s has %s=%q, want %q", name, key, got[key], value)
		}
	}
	if !maps.Equal(got, d.want) {
		return fmt.Errorf("%s has %d keys, want %d", name, len(got), len(d.want))
	}
	return nil
}

// readDump parses a dump without package dump, and returns its timestamp and its pairs.
func readDump(path string) (at tikvx.Timestamp, pairs map[string]string, _ error) {
	file, err := os.Open(path)
	if err != nil {
		return 0, nil, err
	}
	defer file.Close()
	lines := json.NewDecoder(bufio.NewReader(file))
	var header struct{ Timestamp string }
	if err := lines.Decode(&header); err != nil {
		return 0, nil, err
	}
	ts, err := strconv.ParseUint(header.Timestamp, 10, 64)
	if err != nil {
		return 0, nil, err
	}
	pairs = map[string]string{}
	for previous := ""; ; {
		var row struct {
			dumpRow
			ValueHex string `json:"value_hex"` // in place of a value that is not text
		}
		switch err := lines.Decode(&row); {
		case err != nil:
			return 0, nil, err
		case !lines.More(): // the line with the count and the checksum
			return tikvx.Timestamp(ts), pairs, nil
		case row.Key <= previous:
			return 0, nil, fmt.Errorf("the dump has %q after %q", row.Key, previous)
		}
		binary, err := hex.DecodeString(row.ValueHex)
		if err != nil {
			return 0, nil, err
		}
		pairs[row.Key], previous = row.Value+string(binary), row.Key
	}
}

// usage is the wall time and the CPU time of a process.
type usage struct{ wall, cpu time.Duration }

// timed runs a command, and discards its output unless it fails.
func timed(cmd *exec.Cmd) (usage, error) {
	var messages strings.Builder
	cmd.Stderr = &messages
	began := time.Now()
	if err := cmd.Run(); err != nil {
		return usage{}, fmt.Errorf("%s: %w: %s", cmd, err, &messages)
	}
	return usage{time.Since(began), cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()}, nil
}

func logRatio(name string, ours, theirs usage) {
	logf("  %s: %.1f s with %.1f s of CPU; client-go %.1f s with %.1f s of CPU; %.2f times as fast", name,
		ours.wall.Seconds(), ours.cpu.Seconds(), theirs.wall.Seconds(), theirs.cpu.Seconds(),
		theirs.wall.Seconds()/ours.wall.Seconds())
}
