package rig

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// tikvConfig lets timestamps be ahead of PD's, as those of tests are, and refuses what is too far ahead, where TiKV
// panics by default. The rest lets TiKV start on a small machine.
const tikvConfig = `[storage]
api-version = 1
enable-ttl = %t
reserve-space = "0MB"

[storage.max-ts]
max-drift = "3650d"
action-on-invalid-update = "error"

[rocksdb]
max-open-files = 256
`

// StartTiKV starts a PD with one TiKV, from the programs b.PD and b.TiKV. Data and logs live in dir. raw says that the
// store keeps raw keys with a time to live, and no transactions.
func StartTiKV(ctx context.Context, b Binaries, dir string, raw bool) (*Cluster, error) {
	for _, program := range []string{b.PD, b.TiKV} {
		if _, err := exec.LookPath(program); err != nil {
			return nil, fmt.Errorf("no program: %w", err)
		}
	}
	return start(ctx, b, dir, func(ctx context.Context, b Binaries, dir string) (*Cluster, error) {
		config := filepath.Join(dir, "tikv.toml")
		if err := os.WriteFile(config, fmt.Appendf(nil, tikvConfig, raw), 0o600); err != nil {
			return nil, err
		}
		status, err := freeAddress()
		if err != nil {
			return nil, err
		}
		return startStore(ctx, b, dir, false, 1, "tikv", func(pd, address, data string) *exec.Cmd {
			return exec.Command(b.TiKV, "--pd-endpoints", pd, "--addr", address, "--status-addr", status, "--data-dir", data,
				"--config", config)
		})
	})
}
