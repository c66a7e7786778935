package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/tikvx/tikvx"
)

const (
	// neighbourVariable is the environment variable that makes this program a [neighbour].
	neighbourVariable = "TIKVX_NEIGHBOUR"
	// neighbourLife is the mean time after which a neighbour is killed.
	neighbourLife = 10 * time.Second
	// neighbourPause is the mean time between two transactions of one kind.
	neighbourPause = 300 * time.Millisecond
)

// neighbourPrefixes are the prefixes of the neighbours' keys, which no page prints. They lie at both ends of the key
// space, in ranges that the pages scan, and among the keys that TiKV's change feed loses.
var neighbourPrefixes = []string{"\x00\x01", "f~", "r~", "\xff\xff"}

// neighbour is a process that writes beside the commands of the manual. It prints the kind and the outcome of each of
// its transactions.
type neighbour struct {
	PD, Keyspace string
	// Raw selects raw keys.
	Raw bool

	client *tikvx.Client
	// generation is part of the keys. It changes with each process, so that most keys have no lock of a killed one.
	generation int
}

// becomeNeighbour runs a [neighbour] and never returns, if this process was started as one. Otherwise it does nothing.
func becomeNeighbour() {
	settings := os.Getenv(neighbourVariable)
	if settings == "" {
		return
	}
	n := neighbour{generation: rand.IntN(8)}
	err := json.Unmarshal([]byte(settings), &n)
	if err == nil {
		err = n.work(context.Background())
	}
	fmt.Fprintln(os.Stderr, "a neighbour has ended:", err)
	os.Exit(1)
}

// work runs each kind of transaction in a loop of its own. It returns only if it cannot start.
func (n *neighbour) work(ctx context.Context) (err error) {
	if n.client, err = openIn(ctx, n.PD, n.Keyspace); err != nil {
		return err
	}
	kinds := map[string]func(context.Context) error{"raw": n.writeRaw}
	if !n.Raw {
		kinds = map[string]func(context.Context) error{
			"fast":         n.writeWith(),
			"two-phase":    n.writeWith(tikvx.TwoPhaseOnly()),
			"serializable": n.writeWith(tikvx.Serializable()),
			"pipelined":    n.writePipelined,
			"pessimistic":  n.lockAndWrite,
			"shared":       n.insertChild,
			"overlapped":   n.loseAtCommitTS,
		}
		var borders [][]byte
		for _, prefix := range neighbourPrefixes[1:] {
			borders = append(borders, []byte(prefix+"5"))
		}
		if _, err := n.client.Admin().SplitRegions(ctx, borders); err != nil {
			return err
		}
	}
	for kind, run := range kinds {
		for range 2 {
			go func() {
				for sleep(ctx, rand.N(2*neighbourPause)) == nil {
					attempt, cancel := context.WithTimeout(ctx, 3*time.Second)
					fmt.Println(kind, tikvx.OutcomeOf(run(attempt)))
					cancel()
				}
			}()
		}
	}
	select {}
}

func (n *neighbour) key(prefix, name int) []byte {
	return fmt.Appendf(nil, "%s%d/%d", neighbourPrefixes[prefix], n.generation, name)
}

// anyKey returns one of a few keys, so that transactions conflict.
func (n *neighbour) anyKey() []byte { return n.key(rand.IntN(len(neighbourPrefixes)), rand.IntN(4)) }

// anyValue returns a value that TiKV stores in its lock, or a longer one.
func anyValue() []byte { return []byte(strings.Repeat("v", 1+rand.IntN(500))) }

// attempt runs a transaction without retries, and rolls back one in eight.
func (n *neighbour) attempt(ctx context.Context, body func(*tikvx.Txn) error, options ...tikvx.TxnOption) error {
	tx, err := n.client.Begin(ctx, options...)
	if err != nil {
		return err
	}
	defer tx.Rollback(ctx) //nolint:errcheck // the outcome is that of the commit
	if err := body(tx); err != nil {
		return err
	}
	if rand.IntN(8) == 0 {
		return errors.New("given up")
	}
	_, err = tx.Commit(ctx)
	return err
}

// writeWith returns a transaction that reads a key, and writes or deletes up to three.
func (n *neighbour) writeWith(options ...tikvx.TxnOption) func(context.Context) error {
	return func(ctx context.Context) error {
		return n.attempt(ctx, func(tx *tikvx.Txn) error {
			_, err := tx.Exists(ctx, n.anyKey())
			for range rand.IntN(2) + 1 {
				err = errors.Join(err, tx.Put(n.anyKey(), anyValue()))
			}
			if rand.IntN(4) == 0 {
				err = errors.Join(err, tx.Delete(n.anyKey()))
			}
			return err
		}, options...)
	}
}

func (n *neighbour) writePipelined(ctx context.Context) error {
	return n.attempt(ctx, func(tx *tikvx.Txn) error {
		return errors.Join(tx.Put(n.anyKey(), anyValue()), tx.Flush(ctx), tx.Put(n.anyKey(), anyValue()))
	}, tikvx.Pipelined())
}

// lockAndWrite locks two keys in any order, which can deadlock, and writes one of them.
func (n *neighbour) lockAndWrite(ctx context.Context) error {
	return n.attempt(ctx, func(tx *tikvx.Txn) error {
		keys := [][]byte{n.anyKey(), n.anyKey()}
		for i := range keys {
			if _, err := tx.Lock(ctx, keys[i:i+1]); err != nil {
				return err
			}
		}
		return tx.Put(keys[0], anyValue())
	}, tikvx.Pessimistic())
}

// insertChild writes a key while it has a shared lock on another, as its concurrent twin has.
func (n *neighbour) insertChild(ctx context.Context) error {
	return n.attempt(ctx, func(tx *tikvx.Txn) error {
		child := n.key(1, 100+rand.IntN(100))
		if _, err := tx.Lock(ctx, [][]byte{child}); err != nil {
			return err
		}
		if _, err := tx.Lock(ctx, [][]byte{n.key(0, 10)}, tikvx.Shared()); err != nil {
			return err
		}
		return errors.Join(sleep(ctx, neighbourPause), tx.Put(child, anyValue()))
	}, tikvx.Pessimistic())
}

// loseAtCommitTS starts at the commit timestamp of a row, as is common after a one-phase commit, prewrites that row,
// and loses a conflict in another region. TiKV then removes the row's lock without telling its change feed.
func (n *neighbour) loseAtCommitTS(ctx context.Context) error {
	name := 200 + 2*rand.IntN(50)
	primary, row, contested := n.key(0, name), n.key(0, name+1), n.key(3, name)
	var commits [2]tikvx.Commit
	for i, key := range [][]byte{row, contested} {
		put := func(_ context.Context, tx *tikvx.Txn) error { return tx.Put(key, anyValue()) }
		if err := n.client.Update(ctx, put, tikvx.TwoPhaseOnly(), tikvx.ReportCommit(&commits[i])); err != nil {
			return err
		}
	}
	return n.attempt(ctx, func(tx *tikvx.Txn) error {
		return errors.Join(tx.Put(primary, anyValue()), tx.Put(row, anyValue()), tx.Put(contested, anyValue()))
	}, tikvx.StartAt(commits[0].TS))
}

func (n *neighbour) writeRaw(ctx context.Context) error {
	raw := n.client.Raw()
	return errors.Join(raw.Put(ctx, n.anyKey(), anyValue()), raw.Delete(ctx, n.anyKey()))
}

// keepRunning starts one neighbour process after another, and kills each after a random time. stop kills the last.
func (n *neighbour) keepRunning(ctx context.Context, counts *neighbourCounts) (stop func() error) {
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() {
		var err error
		for err == nil && ctx.Err() == nil {
			err = n.runUntilKilled(ctx, counts)
		}
		ended <- err
	}()
	return sync.OnceValue(func() error {
		cancel()
		return <-ended
	})
}

// runUntilKilled runs one neighbour process. It fails if that ends by itself.
func (n *neighbour) runUntilKilled(ctx context.Context, counts *neighbourCounts) error {
	program, err := os.Executable()
	if err != nil {
		return err
	}
	settings, err := json.Marshal(n)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, neighbourLife/2+rand.N(neighbourLife))
	defer cancel()
	cmd := exec.CommandContext(ctx, program)
	cmd.Env, cmd.Stderr = append(os.Environ(), neighbourVariable+"="+string(settings)), os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err == nil {
		for lines := bufio.NewScanner(out); lines.Scan(); {
			counts.add(lines.Text())
		}
		err = cmd.Wait()
	}
	if ctx.Err() == nil {
		return fmt.Errorf("a neighbour: %w", err)
	}
	counts.add("killed")
	return nil
}

// neighbourCounts counts the lines that neighbours have printed, and the kills.
type neighbourCounts struct {
	mu    sync.Mutex
	lines map[string]int
}

func (c *neighbourCounts) add(line string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.lines == nil {
		c.lines = map[string]int{}
	}
	c.lines[line]++
}

// String returns the totals. The neighbours must have ended.
func (c *neighbourCounts) String() string {
	totals := map[string]int{}
	for line, n := range c.lines {
		totals[line[strings.LastIndex(line, " ")+1:]] += n
	}
	var words []string
	for _, outcome := range slices.Sorted(maps.Keys(totals)) {
		words = append(words, fmt.Sprint(outcome, "=", totals[outcome]))
	}
	return strings.Join(words, " ")
}

// missing names the outcomes without which the neighbours would prove nothing. The neighbours must have ended.
func (c *neighbourCounts) missing() (wrong []string) {
	wanted := []string{"overlapped " + tikvx.Aborted.String()}
	for _, kind := range []string{"fast", "two-phase", "serializable", "pipelined", "pessimistic", "shared"} {
		wanted = append(wanted, kind+" "+tikvx.Committed.String())
	}
	for _, line := range wanted {
		if c.lines[line] == 0 {
			wrong = append(wrong, "no neighbour has reported: "+line)
		}
	}
	return wrong
}
