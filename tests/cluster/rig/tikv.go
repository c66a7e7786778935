package rig

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// smallTiKV returns settings with which three stores fit on a machine with two cores, a few GB of memory and a small
// disk.
func smallTiKV() Settings {
	return Settings{
		"memory-usage-limit":           "2GB",
		"memory.enable-heap-profiling": false,
		"log-backup.enable":            false,

		"server.grpc-concurrency":            2,
		"readpool.unified.max-thread-count":  2,
		"storage.scheduler-worker-pool-size": 2,
		"storage.scheduler-concurrency":      16384,

		"storage.block-cache.capacity":        "128MB",
		"raft-engine.memory-limit":            "128MB",
		"rocksdb.defaultcf.write-buffer-size": "32MB",
		"rocksdb.writecf.write-buffer-size":   "32MB",
		"rocksdb.lockcf.write-buffer-size":    "32MB",

		"storage.reserve-space":        "0MB",
		"storage.reserve-raft-space":   "0MB",
		"raftstore.capacity":           "20GB",
		"raft-engine.target-file-size": "16MB",
		"raft-engine.purge-threshold":  "512MB",
		"rocksdb.max-open-files":       1024,
		"raftdb.max-open-files":        256,

		// PD learns of stores and regions in seconds instead of a minute.
		"raftstore.pd-heartbeat-tick-interval":       "5s",
		"raftstore.pd-store-heartbeat-tick-interval": "2s",
	}
}

// rustStack is the size of TiKV's thread stacks. An unoptimised build overflows the default of 2 MiB.
const rustStack = "RUST_MIN_STACK=16777216"

// addTiKVs starts the stores of a cluster of real TiKV, and waits until all regions have their replicas.
func (c *Cluster) addTiKVs(ctx context.Context, program string, config Config) error {
	file := filepath.Join(c.dir, "tikv.toml")
	timing := Settings{}
	if config.Tick != 0 {
		timing["raftstore.raft-base-tick-interval"] = milliseconds(config.Tick)
		timing["raftstore.raft-store-max-leader-lease"] = milliseconds(9 * config.Tick)
	}
	if err := writeSettings(file, smallTiKV(), timing, config.TiKV); err != nil {
		return err
	}
	for i := range config.Stores {
		status, err := freeAddress()
		if err != nil {
			return err
		}
		store, err := c.addStore(fmt.Sprintf("tikv%d", i+1), func(address, data string) *exec.Cmd {
			cmd := exec.Command(program, "--pd-endpoints", c.PD.Address, "--addr", address, "--status-addr", status,
				"--data-dir", data, "--config", file)
			cmd.Dir, cmd.Env = c.dir, append(serverEnvironment(), rustStack)
			return cmd
		})
		if err != nil {
			return err
		}
		store.ready = "TiKV is ready to serve"
	}
	return c.awaitRegions(ctx, 1, config.Stores)
}

func milliseconds(d time.Duration) string { return fmt.Sprintf("%dms", d.Milliseconds()) }

// Panics searches the logs of real TiKV stores and returns each store's first panic or fatal error. It also reports a
// store that exited without logging one. It may be called after Close.
func (c *Cluster) Panics() ([]string, error) {
	if !c.Real {
		return nil, nil
	}
	var found []string
	for _, s := range c.Stores {
		line, err := firstPanic(s.logs)
		switch {
		case err != nil:
			return found, err
		case line != "":
			found = append(found, fmt.Sprintf("%s: %.400s", s.logs, line))
		case s.crashed || s.running != nil && s.Exited():
			found = append(found, s.logs+": the store has ended by itself")
		}
	}
	return found, nil
}

// firstPanic returns the first line of a log that reports a panic, or "". TiKV's panic hook logs at level FATAL. The
// Rust runtime itself reports stack overflows, and panics that occur before the hook is installed.
func firstPanic(log string) (string, error) {
	file, err := os.Open(log)
	if err != nil {
		return "", err
	}
	defer file.Close() //nolint:errcheck // only read
	lines := bufio.NewScanner(file)
	lines.Buffer(nil, 64<<20)
	for lines.Scan() {
		for _, mark := range []string{"] [FATAL] [", "panicked at", "fatal runtime error"} {
			if strings.Contains(lines.Text(), mark) {
				return lines.Text(), nil
			}
		}
	}
	return "", lines.Err()
}
